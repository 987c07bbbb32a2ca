"""Long runs with real processes, for `make soak` and `make hosts`. Open first: short_runs.py, which lists them."""
