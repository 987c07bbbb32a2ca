"""The rules for untrusted machines: which jobs they may run, who audits whom, and which results count. Pure.

managers/promotion/gauntlet_verifier.py and p2p/exchange/audits carry them out. Open first: trust.py.
"""
