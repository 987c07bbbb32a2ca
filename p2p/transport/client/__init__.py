"""Outgoing requests: the pooled HTTP client, signed calls to other nodes, and blocking calls for commands.

Open first: signed_calls.py for calls between nodes, node_client.py for calls from commands and scripts.
"""
