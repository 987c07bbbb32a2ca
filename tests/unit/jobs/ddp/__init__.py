"""Tests of ringrift_core/jobs/ddp."""
