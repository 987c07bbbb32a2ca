"""What this node knows of the other nodes: their versions, machines, jobs, and last contact.

Open first: live_member_view.py, leader_heartbeat_table.py.
"""
