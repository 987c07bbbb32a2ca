"""Random fault schedules and their invariants. Open first: schedule.py; ../fault_schedule.py is the command."""
