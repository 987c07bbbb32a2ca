"""What a cluster decides and does, put together for one node in pipeline.py.

The leader decides in pure functions (deciders/), every node computes (jobs/), and all of it goes through the replicated
state (state/). Nothing here imports `p2p`: what managers need from other nodes is defined in state/ports.py.
Open first: pipeline.py.
"""

import ringrift_core  # noqa: F401 - decides which `config` is imported
from config.released_names import install

install()
