"""What a running node records and reports about its health: its log, incidents, notifications, event loop lag and path
MTU.

Open first: incident_monitor.py.
"""
