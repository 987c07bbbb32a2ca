"""`ringrift doctor --gpu`: measures real jobs on each GPU, compares them with the bare net, and names the causes.

Open first: benchmark.py, which sets the order of the measurements. job_runner.py runs the
jobs as a node does, and workload_meter.py and monitors.py measure them. bare_net.py is the program
that runs the measurements of `ringrift bench`, and all_reduce.py checks that several GPUs can train together.
benchmark_verdicts.py evaluates the records of results.py, without I/O.
"""
