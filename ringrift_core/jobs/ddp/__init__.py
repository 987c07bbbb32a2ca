"""Runs one training job on several machines with torchrun and DDP (docs/guide/multi-machine.md#on-the-nodes).

The job process on each machine supervises torchrun. The machine of the run is the *host*, with rank 0; the others are
its *helpers*. Nothing here knows about nodes. Open first: host.py.
"""
