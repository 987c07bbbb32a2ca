"""What soak runs share: ledgers of acknowledged facts, clusters of mixed versions, and rented machines as real nodes.

Open first: cluster_ledger.py.
"""
