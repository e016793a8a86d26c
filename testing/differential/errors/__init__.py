"""Compares the errors table of generated runs with the target's log.

`case` generates a test and its faults, and `languages` writes the test. `target` injects the faults and logs each
attempt, together with the worker that sent it. `oracle` derives the requests and the expected rows from that
log. `table` compares them with the summary's errors, and `totals` with its other counts.
"""
