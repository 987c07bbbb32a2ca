"""The fast and the slow tier of tests, chosen by measured cost. Open first: cost_table.py."""
