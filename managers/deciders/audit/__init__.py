"""Which jobs untrusted machines may run, and who audits whom; pure. Open first: job_trust_and_quarantine.py."""
