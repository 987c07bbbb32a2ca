"""What the operating system allows this process: usable cores and memory, cgroup limits, CPU throttling and priority.

Open first: capacity.py.
"""
