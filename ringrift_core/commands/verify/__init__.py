"""Commands that replay files to verify them: traces and test vectors of the reference engine, stored matches and
gauntlets.

Open first: traces.py.
"""
