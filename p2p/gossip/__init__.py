"""Membership by gossip: who is online, their health and their files, without a leader. SWIM with Lifeguard.

Pure code: `GossipProtocol.step(now, event)` returns effects, and a driver carries them out. The driver opens
connections, holds the node's key and supplies the time; docs/design/membership.md has the contract. Nothing here does
I/O or reads a clock.

Open first: events.py (what goes in and out), protocol.py, timing_profile.py (the parameters).
"""
