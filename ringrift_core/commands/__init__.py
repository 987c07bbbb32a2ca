"""The `ringrift` commands that work without a node: one file per command, each a plain function.

The functions take parsed arguments; p2p/cli parses the command line and calls them. bench/ measures speed, and
verify/ replays files to check them. Open first: play.py.
"""
