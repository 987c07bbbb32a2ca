"""`ringrift report`: records the responses that the dashboard needs, and packs both into one offline HTML page.

Open first: command.py.
"""
