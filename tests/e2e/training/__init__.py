"""Training in real processes: the command, its guide, and runs that nodes share or hand over."""
