"""Programs that tests run in a process of their own, to compare compiled and uncompiled kernels.

Open first: runner.py.
"""
