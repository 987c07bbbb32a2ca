"""`ringrift-p2p doctor --gpu`: measures real jobs on each GPU, compares them with the bare net, and names the causes.

trial.py sets the order of the measurements, node_jobs.py runs the jobs as a node does, and workload.py measures them.
bare_net.py is the program that computes the net alone. checks.py and sharing_checks.py evaluate the records of
measured.py, without I/O. Open first: trial.py.
"""
