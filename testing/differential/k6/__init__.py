"""Compares Hyperscale with k6. See docs/internals/conformance.md."""
