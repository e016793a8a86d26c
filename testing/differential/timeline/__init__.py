"""Combines setups, time windows, workflows, pauses, scaling, and lost nodes, and compares the report with a log.

`case` draws a case from its seed, and writes its test. `trial` runs it on a cluster and gives the commands, while
`target` logs each request. `clock` finds test time in that log, and `rules` compares the log with the report.
"""
