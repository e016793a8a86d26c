"""Compares two builds of a real service in one run, on a busy machine."""
