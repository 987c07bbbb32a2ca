"""Finds what is wrong with a cluster, and turns it into advice, incidents and notifications; pure.

problems.py, gpu_problems.py and outages.py produce conditions. advice.py and headline.py render them for people.
incident_debouncing.py turns lasting conditions into incidents, and notification_planning.py decides when to send them.
Open first: problems.py.
"""
