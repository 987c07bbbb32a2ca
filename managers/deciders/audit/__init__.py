"""Which jobs untrusted machines may run, and who audits whom; pure. Open first: trust.py."""
