"""The leader's decisions: functions `decide(state, now)` that return commands and the reasons for waiting.

learning/ decides which work the learning loop needs, scheduling/ where it runs, and audit/ which machines are trusted
with it. Time is an argument, so tests pass a state and compare the commands. Open first: decision.py.
"""
