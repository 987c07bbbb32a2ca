"""Decides when nets are trained, tested, promoted, rolled back and grown. Open first: training_coordinator.py."""
