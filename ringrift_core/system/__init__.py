"""What the OS allows this process: cores, memory, cgroup limits, throttling and priority. Open first: usable_cpu_memory.py."""
