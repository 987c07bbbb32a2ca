"""What this node knows of the others: their versions, machines, jobs and contact. Open first: membership.py."""
