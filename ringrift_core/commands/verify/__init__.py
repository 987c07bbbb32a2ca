"""Commands that verify files by replay: traces, test vectors, stored matches and gauntlets. Open first: replay_game_traces.py."""
