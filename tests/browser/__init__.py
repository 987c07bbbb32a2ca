"""The dashboard in real Chromium, with canned responses."""
