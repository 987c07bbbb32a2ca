"""Transfers files between nodes by digest, in verified chunks, from every node that holds them.

`node_files.py` has what all parts share: `file_catalogue.py` lists what a node holds, `peer_manifests.py` what the others
do, and `transfer/fetcher.py` brings one file to this node. `replication/shard_replicator.py`, `replication/model_replicator.py`, `replication/gauntlet_parts.py` and
`job_inputs.py` choose the files to fetch. The replicated state decides about nets, jobs and champions, not this
package. docs/design/exchange.md gives the reasons.

Open first: `file_exchange.py`, which puts the parts together.
"""
