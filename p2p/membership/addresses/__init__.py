"""At which addresses nodes reach each other: the advertised ones, proofs by node key, and what happens when a machine
moves or is cloned.

Open first: dial_back_proofs.py.
"""
