"""Selfplay: plays many games side by side and stores them in shards.

game_loop.py plays the games, in slots/. shard_io.py writes them as a shard, a `.npz` file of replayable games with a
JSON manifest. spool.py and shard_merge.py combine small shards, and shard_check.py verifies shards by replaying them.
samples.py turns a shard into training samples.

A choice is a position with at least two legal decisions, and a sample is a choice with a policy target. An agent is a
participant of a game, which keeps its number when seats are swapped.

Nothing is imported here, so that code which only reads manifests loads no kernels.

Open first: game_loop.py.
"""
