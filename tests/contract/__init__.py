"""Compares the behaviour of this version with recordings of every release (docs/design/compatibility.md).

Open first: `scenario/stored.py`. Everything but the tests also runs with the code of a release, so it imports only
documented names of the product.
"""
