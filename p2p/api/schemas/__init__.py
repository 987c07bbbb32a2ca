"""The request and response bodies of the HTTP API, as pydantic models that the server and its clients share.

Open first: responses.py.
"""
