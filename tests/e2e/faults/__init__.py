"""Real processes under kill -9, hangs and full disks: nothing that was acknowledged is lost."""
