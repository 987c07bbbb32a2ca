"""Commands that verify files by replay: traces, test vectors, stored matches and gauntlets. Open first: traces.py."""
