"""Connects the real Locust to Hyperscale's engine. `docs/internals/python.md` has the design."""
