"""Kernels of nets on a CPU: encoding states, the forward pass in fp32 and int8, and the trunk's gradients.

They import the rules' kernels and each other only; the cache of compiled code is keyed by the two folders.
Open first: encoding.py, then forward.py.
"""
