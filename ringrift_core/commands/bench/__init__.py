"""`ringrift bench`: speed measurements of the rules engine, the search, selfplay and training on this machine.

Open first: engine.py.
"""
