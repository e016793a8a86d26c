"""Compares verdicts with the log of a target that misbehaves.

There are two kinds of cases. Threshold cases (`case`, `generator`, `target`, `oracle`, and `rules`) vary load shapes,
metrics, and scopes in YAML tests. The cases in `journeys` combine the features that make VUs wait or repeat requests.
`suite` runs both kinds, and `tally` has the checks that they share.

See docs/internals/conformance.md.
"""
