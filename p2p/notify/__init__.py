"""Delivers notifications to webhooks, for nodes and for `serve`. Open first: notifier.py.

What is sent, and when, is decided in managers/report/diagnostics/notification_planning.py.
"""
