"""Typed events: derived from changes of the replicated state, routed to subscribers, and kept for later readers.

Open first: catalog.py (the table of all events), event_router.py.
"""
