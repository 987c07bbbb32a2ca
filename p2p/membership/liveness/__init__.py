"""Who is online and still a member: heartbeats to the leader, the gossip driver, and events broadcast along its
connections.

Open first: heartbeat_sender.py.
"""
