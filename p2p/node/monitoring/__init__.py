"""What a running node records and reports about its health: log, incidents, notifications, loop lag and path MTU.

Open first: incident_monitor.py.
"""
