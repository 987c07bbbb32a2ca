"""Commands that change the data folder of a stopped node: leave a cluster, or recover from the loss of its quorum.

Open first: quorum_recovery.py.
"""
