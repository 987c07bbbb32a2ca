"""Builds and runs a node: managers, consensus, file exchange and HTTP server.

A start passes through data_folder.py, joining.py, orchestrator.py and http_server.py, in this order. running.py drives
them until a signal or a limit. Open first: orchestrator.py.
"""
