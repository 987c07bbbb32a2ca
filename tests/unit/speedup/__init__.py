"""Tests of benchmarks/speedup."""
