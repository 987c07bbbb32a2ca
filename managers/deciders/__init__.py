"""The leader's decisions: pure functions `decide(state, now)` that return commands and the reasons for waiting.

No I/O or clocks: tests pass a state and compare the commands. Open first: decision.py, scheduling/job_dispatcher.py.
"""
