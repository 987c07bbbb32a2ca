"""A node's health records: log, incidents, notifications, loop lag and path MTU. Open first: incident_monitor.py."""
