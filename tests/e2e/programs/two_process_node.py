"""A node as `python -m p2p` that trains in two processes, as one with two GPUs does."""

from managers.jobs.local.launcher import JOB_COMMAND
from p2p.cli.node import main
from p2p.node import orchestrator

if __name__ == "__main__":
    setattr(orchestrator, "job_command", lambda _settings: (*JOB_COMMAND, "--processes", "2"))  # noqa: B010
    main()
