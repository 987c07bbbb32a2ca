"""OS limits on this process: cores, memory, cgroups, throttling, priority; its uptime. Open first: resources.py."""
