"""The doctor: checks whether a node can work on this machine and in its folder, and advises what to do.

Probes collect facts and judge nothing; checks turn facts into findings and do no I/O. Nothing here repairs anything.
Open first: diagnose.py.
"""
