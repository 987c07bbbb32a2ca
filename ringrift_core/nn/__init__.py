"""Nets: input features, the network and its evaluator, with file formats, backends, kernels and autotuning.

These modules import torch, which takes seconds, so import them only where a net is needed. Open first: net.py.
"""
