"""What tests need from the machine: ports, waiting, skips, certificates, failing disks and external servers.

Open first: waiting.py.
"""
