"""The subcommands of `ringrift-p2p`: start, inspect and manage a cluster's nodes. Open first: status.py."""
