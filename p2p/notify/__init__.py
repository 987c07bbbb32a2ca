"""Delivers notifications to webhooks, for nodes and for `serve`. Start with notifier.py.

What is sent, and when, is decided in managers/report/notifications.py.
"""
