"""`ringrift-p2p doctor --gpu`: measures real jobs on each GPU, compares them with the bare net, and names the causes.

Open first: selfplay_training_benchmark.py, which sets the order of the measurements. benchmark_job_runner.py runs the
jobs as a node does, and speed_and_memory_meter.py and job_and_gpu_monitors.py measure them. bare_net.py is the program
that computes the net alone. benchmark_verdicts.py evaluates the records of benchmark_result_records.py, without I/O.
"""
