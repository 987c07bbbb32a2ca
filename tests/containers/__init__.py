"""Reads the container files in deploy/ with their own tools, and runs them in namespaces without an engine."""
