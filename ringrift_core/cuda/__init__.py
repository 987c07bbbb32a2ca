"""Runs our kernels on NVIDIA GPUs, from the same source as on a CPU (docs/design/engine.md).

An entry can run there if its first two arguments are `first` and `last`, and it treats the items first .. last - 1
independently: each CUDA thread gets one item. compiler.py translates numba's code to PTX, ptx_cache.py keeps the
result, and driver.py loads and launches it. Nothing here knows what the kernels compute.

Open first: kernel_call.py.
"""
