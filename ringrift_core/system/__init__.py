"""OS limits on this process: cores, memory, cgroups, throttling and priority. Open first: resources.py."""
