"""The proof that renting works at a provider, which two machines must pass before more are ordered. Pure.

Open first: steps.py, which evaluates the steps. records.py has what the ledger stores, machine_checks.py the steps
that a machine carries out on request, and verdict.py what a proof means for orders and for the rental.
failure_reports.py keeps the evidence of machines that did not work, during a proof or after it.
"""
