"""This node's own machine: GPU probes, resource measurements, the layout of the data folder and the local database.

Open first: resource_monitor.py.
"""
