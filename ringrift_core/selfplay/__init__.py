"""Selfplay: plays many games in lockstep and stores them in shards.

game_loop.py plays; a shard is a `.npz` file of replayable games with a JSON manifest. Nothing is imported here, so
that code which only reads manifests loads no kernels. Open first: shard_io.py.
"""
