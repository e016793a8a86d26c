"""Compares locustfiles under Hyperscale and Locust."""
