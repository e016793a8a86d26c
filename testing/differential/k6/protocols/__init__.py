"""The commands `grpc` and `websocket`: generated scripts, in which the server or the script is often faulty."""
