"""Places and fetches the copies of shards, nets and results. Open first: placement.py."""
