"""One node as a real process: its start, HTTP API, tokens, watchdog, containers, backups and upgrades."""
