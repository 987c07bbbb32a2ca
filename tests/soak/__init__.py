"""Long runs with real processes, for `make soak` and `make hosts`; tests in tests/e2e run short versions of some."""
