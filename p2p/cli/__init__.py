"""The command lines `ringrift` and `ringrift-p2p`: they parse options and print; the packages below do the work.

Commands import what they need when they run, so that `ringrift --help` and `ringrift play` start at once.
node_commands/ has the commands of both programs, and commands/ those that only `ringrift` has; views/ renders their
output. Open first: main.py, node.py.
"""
