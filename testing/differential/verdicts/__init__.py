"""Compares verdicts with the log of a target that misbehaves."""
