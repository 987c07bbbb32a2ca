"""Commands that verify traces, test vectors, matches and gauntlets by replay. Open first: replay_game_traces.py."""
