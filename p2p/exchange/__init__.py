"""Moves nets, games and results between nodes. Open first: context.py, which has what all parts share.

Files never change, and are named by their SHA-256 digest. So a node can fetch a file from any node that has it, and
check it by itself. The replicated state says which nets matter, but not where files are. `p2p/file_services` puts the
parts together, and docs/design/exchange.md gives the reasons for the design.

How a file spreads:

1. A job writes the file. The node finds it in its next scan, and lists it (file_catalogue.py, manifests.py).
2. Other nodes read that list, or only its changes (peer_manifests.py).
3. Each node decides for itself what to fetch: the shards that replication/placement.py assigns to it, and the nets and
   results that it needs (replication/model_sync.py). An urgent file is offered to another node, which fetches it.
4. transfer/fetcher.py downloads the chunks from the holders, checks each one, and installs the whole file.
5. Once enough nodes hold a shard, its producer announces it, and its games count towards the next training run.
6. retention/ merges small shards, and deletes the shards and nets that are no longer needed.

A guest's shards are either replayed before they are stored, or used at once and audited later (audits/).

Terms:

* shard: a file of selfplay games. A second file, the shard's manifest, describes it.
* blob: any file as it is served by digest. A chunk is a piece of a blob, with its own digest.
* ref: a `FileRef`, which describes one file by its kind, game, digest and size.
* manifest of a node: the list of its refs. The root is one digest over that list.
* holder: a node that lists a file. The producer is the node that made it, where the ref is `own`.
* ring: the order of the nodes in a large cluster, where each exchanges shards only with its neighbours.
* relay chain: nodes that pass a net on to each other while they are still receiving it.
* handover: copying the files that only one node has, before that node leaves.
* withdrawn guest: a guest whose games are no longer used.
"""
