"""Handlers of the routes under /admin, which change the cluster: promotions, settings, members, nets and jobs.

Open first: champions.py.
"""
