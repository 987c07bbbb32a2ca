"""Programs and harnesses that the end-to-end tests start: fake jobs, nodes with planted faults, writers to kill."""
