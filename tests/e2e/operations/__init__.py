"""What operators do and see on real nodes: admin commands, settings, conditions, incidents and logs."""
