"""Rented machines and other guests as real nodes: renting, joining, and audits that find those that cheat."""
