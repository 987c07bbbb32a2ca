"""The I/O for the proof that renting works; managers/rental/proof decides.

Open first: check_calls.py, with the renter's request and the machine's response. gpu_comparison.py is the program that
the machine runs for the GPU check, and trial_report.py presents the results.
"""
