"""What this node knows of its own files, above all its shards. No network. Open first: shard_table.py."""
