"""Runs a net on a CPU with our own kernels, or on a GPU with or without torch.compile. Open first: gpu_net.py."""
