"""Jobs: units of work, each in a child process and described by a JSON spec: `python -m ringrift_core.jobs SPEC_FILE`.

A job reports on standard output, one JSON object per line; it uses one thread. Open first: spec.py.
"""
