"""The promotion gate (gauntlets, thresholds, the SPRT, parts played by other nodes) and the regression gate for CI.

Open first: gauntlet.py.
"""
