"""Installs champions on a node, and carries out the promotions and rollbacks that users request.

A user's net arrives through uploads.py and net_importer.py. manual_promotion.py records the request in the replicated
state, and request_tickets.py reads its progress from there. installer.py writes every champion to its canonical file.
Automatic promotions are decided in managers/deciders/learning, once gauntlet_verifier.py has checked the games of
guests. Open first: manual_promotion.py.
"""
