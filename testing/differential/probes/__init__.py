"""Compares the verdicts of looping VUs with what a probe at a fixed rate has seen.

`case` draws a test and a target, and `languages` writes the test. `target` serves both the test and the `probe`.
`suite` runs the cases, and derives the expected verdict from the probe alone.

See docs/internals/conformance.md.
"""
