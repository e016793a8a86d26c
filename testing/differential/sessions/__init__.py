"""One contract for all protocols that keep a session.

`contract` has the checks, which know only the interface in `service`. `stores`, `brokers`, and `libraries` implement
that interface for each protocol. `python_servers.py` and `node_servers.cjs` are the programs that `libraries` starts.
"""
