"""Pure decisions about untrusted machines: which jobs they may run, and who audits whom. Open first: trust.py."""
