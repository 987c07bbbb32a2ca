"""Files that record played games, which selfplay, matches and play all write.

recorder.py records a sample of a job's games in the format of recorded_game.py. result_files.py is the base of the
files of matches and gauntlets. Open first: recorded_game.py.
"""
