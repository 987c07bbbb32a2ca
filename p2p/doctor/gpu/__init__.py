"""`ringrift-p2p doctor --gpu`: measures real jobs on each GPU, compares them with the bare net, and names the causes.

benchmark.py sets the order of the measurements, benchmark_jobs.py runs the jobs as a node does, and workload_meter.py
and monitors.py measure them. bare_net.py is the program that computes the net alone. checks.py evaluates the records
of measurements.py, without I/O. Open first: benchmark.py.
"""
