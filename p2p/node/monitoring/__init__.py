"""A node's health records: log, incidents, notifications and loop lag. Open first: incident_monitor.py."""
