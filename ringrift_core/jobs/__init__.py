"""Jobs: units of work, each run in a child process: `python -m ringrift_core.jobs SPEC_FILE`.

spec.py defines the JSON spec of each kind of job, and __main__.py calls the module that runs it. The learning loop
consists of selfplay.py, training.py and gauntlet.py. A job sends its reports to standard output, one JSON object per
line, and polls a `stopped` function so that it can save its work before it exits.

Open first: spec.py.
"""
