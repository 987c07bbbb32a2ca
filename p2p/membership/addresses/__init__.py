"""Where nodes reach each other: advertised addresses, proofs by node key, and machines that move or are cloned.

Open first: dial_back.py.
"""
