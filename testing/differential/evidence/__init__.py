"""Checks thresholds and findings on metrics that are stale, lost, or of another tenant."""
