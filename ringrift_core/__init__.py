"""The game and its learner: rules, search, nets, selfplay, training, evaluation. No sockets, event loop or cluster.

game/ holds the rules engine, commands/ the subcommands that need no cluster, errors.py the exception tree.
Imports no other package of RingRift. docs/architecture.md has the order of the folders.
Open first: game/__init__.py.
"""

from ringrift_core.own_packages import install

install()
