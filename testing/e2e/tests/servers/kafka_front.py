"""What the mock cluster of librdkafka lacks, in front of one of its brokers: TLS, SASL, a stall, and late members.

`kafka_front.py BROKER` takes the user ann with the password `s,e=cret`, and poses as that broker. It never answers a
request with the word `stall`. The file `requests` gets the API key of each request.

The mock refuses a member that asks for its partitions after the group's leader has assigned them. Kafka answers it,
and so does this.
"""

import io
import queue
import socket
import socketserver
import ssl
import struct
import sys

from scramp import ScramException, ScramMechanism

PASSWORD = "s,e=cret"
host, port = sys.argv[1].split(":")
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("cert.pem", "key.pem")
shares = {}


def framed(data):
    return struct.pack(">i", len(data)) + data


def frames(connection):
    stream = connection.makefile("rb")
    while length := stream.read(4):
        yield stream.read(int.from_bytes(length))


def log_in(name):
    """Takes the client's messages, and yields each answer with whether it is the last."""
    first = yield
    if name == "PLAIN":
        if first != f"\0ann\0{PASSWORD}":
            raise ScramException("wrong password")
        yield "", True
    # Kafka takes no other beginning.
    assert first.startswith("n,,n=ann,r=")
    mechanism = ScramMechanism(name)
    scram = mechanism.make_server(lambda _user: mechanism.make_auth_info(PASSWORD, iteration_count=4096))
    scram.set_client_first(first)
    scram.set_client_final((yield scram.get_server_first(), False))
    yield scram.get_server_final(), True


def assignments(body):
    """Reads SyncGroup 3 without an instance ID: the sender, and the share of each member if that is the leader."""
    stream = io.BytesIO(body)

    def field(width):
        return stream.read(max(0, int.from_bytes(stream.read(width), signed=True)))

    generation, sender, _instance = field(2) + stream.read(4), field(2), field(2)
    return generation + sender, {generation + field(2): field(4) for _ in range(int.from_bytes(stream.read(4)))}


class Front(socketserver.BaseRequestHandler):
    def handle(self):
        client, broker = tls.wrap_socket(self.request, server_side=True), socket.create_connection((host, port))
        answers, is_known = frames(broker), False
        for request in frames(client):
            key, number = int.from_bytes(request[:2]), request[4:8]
            body = request[10 + int.from_bytes(request[8:10]) :]
            with open("requests", "a") as log:
                log.write(f" {key}")
            if b"stall" in body:
                continue
            sender, assigned = assignments(body) if key == 14 else (None, {})
            if sender and not assigned:
                answer = number + bytes(6) + framed(shares.setdefault(sender, queue.Queue()).get())
            elif key == 17:
                login = log_in(body[2:].decode())
                next(login)
                answer = number + bytes(6)
            elif key == 36:
                try:
                    said, is_known = login.send(body[4:].decode())
                    answer = number + struct.pack(">hh", 0, -1) + framed(said.encode()) + bytes(8)
                except ScramException:
                    answer = number + struct.pack(">hh", 58, 5) + b"wrong" + bytes(12)
            elif key == 18 or is_known:
                broker.sendall(framed(request))
                real, own = (host.encode() + int(it).to_bytes(4) for it in (port, server.server_address[1]))
                answer = next(answers).replace(real, own)
                for member, share in assigned.items():
                    shares.setdefault(member, queue.Queue()).put(share)
            else:
                return
            if key == 18:
                count = (int.from_bytes(answer[6:10]) + 2).to_bytes(4)
                answer = answer[:6] + count + answer[10:] + struct.pack(">6h", 17, 0, 1, 36, 0, 1)
            client.sendall(framed(answer))


server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Front)
print(f"broker on 127.0.0.1:{server.server_address[1]}", flush=True)
server.serve_forever()
