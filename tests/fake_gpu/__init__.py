"""A simulated GPU with memory and a speed, for one real process at a time.

Open first: `driver.py`. `fake_torch.py` lets PyTorch compute on it, and `nvml.py` shows it to a node.
"""
