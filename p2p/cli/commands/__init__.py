"""The subcommands of `ringrift` that main.py does not define itself: the loop, promotions, training, backups.

Open first: loop.py.
"""
