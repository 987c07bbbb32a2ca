"""Real job processes: the launcher, Slurm, selfplay, the learning loop and simulated GPUs."""
