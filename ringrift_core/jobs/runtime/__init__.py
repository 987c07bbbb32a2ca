"""What every job process uses while it runs: stop requests and reports, GPU priority, net reloading and game
recording.

Open first: job_control.py.
"""
