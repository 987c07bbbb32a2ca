"""The only code that knows earlier formats of the state, its commands and the data folder.

A stored log is replayed exactly as the release that wrote it did (replay.py). The first command of this release then
migrates the state (state_migration.py). That is one position in the log, so all replicas migrate the same state, and
nothing is written that a crash could leave half done. Open first: state_migration.py.
"""
