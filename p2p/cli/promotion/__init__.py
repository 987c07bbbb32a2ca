"""The work of `ringrift promote`, whose options are in commands/promote.py.

target.py finds the net and the game that the options mean. operations.py adds the net and promotes it by its digest, or
rolls a champion back. dry_run.py and daemon.py are the other two modes. command.py prints the results.
Open first: operations.py.
"""
