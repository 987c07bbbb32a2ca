"""The doctor: checks whether a node can work on this machine and in its folder, and advises what to do.

Probes only collect facts; checks turn facts into results and do no I/O. Nothing here repairs anything.
Open first: diagnose.py.
"""
