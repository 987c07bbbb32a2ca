"""A fake cloud provider: a model of its account, behind HTTP servers on loopback."""
