"""What real servers see of a test's connections, with k6 and Locust as the references.

`generator` and `examples` make the cases, in the terms of `case`, and `sources` writes a case in each language.
`clients` runs one tool against a server from `servers`, inside the namespace of `network`. Meanwhile, `capture` records
the packets, from which `connections` reconstructs what the server saw. `comparison` compares two such runs, and
`guarantees` checks the settings that have no reference.
"""
