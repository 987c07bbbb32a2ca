"""Who is online and still a member: heartbeats to the leader, the gossip driver, and the broadcast of events.

Open first: heartbeat_sender.py.
"""
