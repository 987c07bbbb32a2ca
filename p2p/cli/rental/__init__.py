"""The command `ringrift rent`, and the two programs that its proof runs on rented machines.

rental_check.py and rental_jobs.py are those programs. The service that rents is in p2p/rental. Open first: rent.py.
"""
