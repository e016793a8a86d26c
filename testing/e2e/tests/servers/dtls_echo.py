"""Echoes over DTLS for many clients at once, which `openssl s_server` cannot."""

import contextlib
import socket

from OpenSSL import SSL

context = SSL.Context(SSL.DTLS_SERVER_METHOD)
context.use_certificate_file("ec.pem")
context.use_privatekey_file("ec.key")
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 0))
print("port", server.getsockname()[1], flush=True)
sessions = {}
with open("log", "a", buffering=1) as log:
    while True:
        datagram, client = server.recvfrom(65536)
        if client not in sessions:
            sessions[client] = SSL.Connection(context)
            sessions[client].set_accept_state()
        session = sessions[client]
        session.bio_write(datagram)
        try:
            while True:
                message = session.recv(65536)
                log.write("message\n")
                session.shutdown() if message == b"bye" else session.send(message)
        except SSL.WantReadError:
            pass
        except SSL.Error:
            log.write("closed\n")
            del sessions[client]
        # There may be nothing to send.
        with contextlib.suppress(SSL.Error):
            server.sendto(session.bio_read(65536), client)
