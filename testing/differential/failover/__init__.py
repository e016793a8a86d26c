"""Kills or drains one node of a real cluster during a job, and compares the report with the target's log.

`case` draws a case from its seed, and `languages` writes its test. `trial` runs the job on a cluster
and injects the fault, while `target` logs each request. `holes` finds the interruptions in that log without looking at
the report. `gaps` compares them with the reported gaps, and `rules` checks the rest of the report.
"""
