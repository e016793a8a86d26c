"""Compares scripts under Hyperscale and k6."""
