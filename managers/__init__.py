"""What a cluster decides and does.

The leader decides in pure functions (deciders/), every node computes (jobs/), and all of it goes through the replicated
state (state/). Nothing here imports `p2p`: what managers need from other nodes is defined in state/ports.py.
Open first: learning_loop.py; then local_node.py, which the other parts of a node are built on.
"""

import ringrift_core  # noqa: F401 - installs the import hooks
