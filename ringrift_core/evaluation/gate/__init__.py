"""The promotion gate, and the regression gate for CI.

gauntlet.py plays a candidate against one opponent after another; each such match is a matchup. thresholds.py has the
required win rates, and sprt.py ends a matchup as soon as the games decide it. distributed_matchup.py lets other nodes
play chunks, and verification.py checks stored results.

Open first: gauntlet.py.
"""
