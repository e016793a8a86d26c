"""TLS and authentication setups on Apache and nginx, with k6 as the reference.

`table` lists the cases, in the terms of `case`. For each case, `certificates` writes the keys, `web_servers` starts
the server, and `clients` sends the same requests in three ways. `suite` compares the results with the server's log.
"""
