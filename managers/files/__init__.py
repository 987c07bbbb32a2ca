"""What this node knows of the files in its own folders, above all of its shards. No network.

Open first: shard_table.py.
"""
