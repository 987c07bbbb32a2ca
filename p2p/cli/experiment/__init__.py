"""`ringrift experiment`: its options, and its use of a running or temporary node. Open first: commands.py."""
