"""Transfers files between nodes by digest, in verified chunks, from every node that holds them.

`node_files.py` has what all parts share: `catalogue.py` lists what a node holds, `peer_manifests.py` what the others
do, and `fetcher.py` brings one file to this node. `shard_keeper.py`, `model_keeper.py`, `part_keeper.py` and
`job_inputs.py` choose the files to fetch. The replicated state decides about nets, jobs and champions, not this
package. docs/design/exchange.md gives the reasons.

Open first: `exchange.py`, which puts the parts together.
"""
