"""The I/O for the proof that renting works; managers/rental/proof decides.

Open first: check_calls.py, with the renter's request and the machine's response.
trial_report.py presents the results.
"""
