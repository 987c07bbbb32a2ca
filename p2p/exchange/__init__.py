"""Transfers files between nodes by digest, in verified chunks, from every node that holds them.

`file_catalogue.py` lists this node's files, and `peer_manifests.py` those of its peers. `transfer/` downloads and
serves files, `replication/` chooses which to fetch, `retention/` merges and deletes them, and `audits/` handles the
shards of guests. The replicated state decides about nets, jobs and champions, not this package. `p2p/file_services`
puts the parts together; docs/design/exchange.md gives the reasons.

Open first: `context.py`, which has what all parts share.
"""
