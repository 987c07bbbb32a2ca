"""Pure decisions about untrusted machines: which jobs they may run, and who audits whom. Open first: job_trust_and_quarantine.py."""
