"""Checks each sentence of a report against the log of a target whose troubles are known.

`case` describes a test and its target, `drawing` draws one from a seed, and `languages` writes the test. `behavior`
decides how the target responds, `target` serves that over HTTP, and `log` selects from what it has recorded.

`claims` matches a sentence with its checker. The checkers are in `outages` and `rises` for the `findings`, in `ramp`
for the limit of a ramp, and in `stages` for the table by stage. `limits` computes the true limit, and `tolerances`
says how far a statement may be from the truth.
"""
