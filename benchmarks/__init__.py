"""Benchmarks that print JSON; the product imports nothing from here. Open first: engine.py."""

import os

os.environ["ORT_DISABLE_TELEMETRY"] = "1"  # ONNX Runtime reads this once, when it is loaded
