"""Places and fetches the copies of shards, nets and results. Open first: shard_replica_placement.py."""
