"""Commands that verify traces, test vectors, matches and gauntlets by replay. Open first: traces.py."""
