"""The subcommands of `ringrift-p2p`, which start, inspect and manage the nodes of a cluster. Open first: status_and_probe.py."""
