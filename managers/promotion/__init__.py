"""Promotions and rollbacks that users request, and the installation of champions. Open first: manual_promotion.py."""
