"""Decides which nodes hold copies of shards, nets and results, and runs the services that fetch those copies.

Open first: shard_replica_placement.py.
"""
