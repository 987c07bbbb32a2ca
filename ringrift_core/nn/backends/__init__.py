"""Runs a net on a device: with our own CPU kernels, or on a GPU with or without torch.compile.

Open first: gpu_net.py.
"""
