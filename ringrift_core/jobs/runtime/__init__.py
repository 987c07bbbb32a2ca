"""What every job process uses at run time: stop requests and reports, net reloading and game recording.

Open first: lifecycle.py.
"""
