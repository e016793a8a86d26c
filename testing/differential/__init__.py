"""Differential tests, which compare Hyperscale with a reference instead of with written expectations.

Each subpackage is a suite. Its module `suite` has two functions, `add_arguments` and `run`, which `cli` calls. The
modules beside this file are shared, and only `cli` knows the suites:

- `options` has the common flags and the seed syntax.
- `campaign` runs cases in parallel, and reports their results.
- `processes` starts Hyperscale and the reference programs, and `cluster` starts a gate with workers.
- `reports` runs a test that is given as a dictionary, and `daemons` starts a real server for it.
- `request_log` reads the result of each single call.
- `recording` is the HTTP server. A suite supplies only its responses.
- `differences` compares facts, and `intended` reads the table of intended differences.

See docs/internals/conformance.md.
"""
