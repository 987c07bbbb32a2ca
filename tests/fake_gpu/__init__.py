"""A simulated GPU with memory and time slices, shared by real processes (CONTRIBUTING.md).

Open first: `simulated_gpu.py`, which a test starts. `gpu_job.py` is the job program that computes on it.
"""
