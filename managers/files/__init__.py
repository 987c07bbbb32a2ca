"""What this node knows of the files in its own folders, above all of its shards. No network.

Open first: local_shard_inventory.py.
"""
