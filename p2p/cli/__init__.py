"""The command lines `ringrift` and `ringrift-p2p`: they parse options and print; the packages below do the work.

Commands import what they need when they run, so that `ringrift --help` and `ringrift play` start at once.
commands/ is `ringrift`, node_commands/ is `ringrift-p2p`, views/ renders their output. Open first: main.py, node.py.
"""
