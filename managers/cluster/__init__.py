"""What this node knows of the others: their versions, machines, jobs and contact. Open first: live_member_view.py."""
