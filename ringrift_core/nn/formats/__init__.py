"""Reads, writes and validates checkpoints, and exports them as ONNX or safetensors. Open first: checkpoint.py."""
