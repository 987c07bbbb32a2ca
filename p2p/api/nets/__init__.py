"""Routes that move nets into and out of a cluster, name them, and test them without a promotion.

Open first: uploads_api.py, nets_api.py.
"""
