"""Records the TCP packets of one server, without taking part in its connections."""

import ctypes
import socket
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import IntFlag
from ipaddress import IPv4Address

from ..processes import CannotCompare
from .network import Endpoint

# Constants of Linux that Python lacks.
ETH_P_IP = 0x0800
SO_ATTACH_FILTER = 26
SO_TIMESTAMP = 29
SOL_PACKET = 263
PACKET_STATISTICS = 6

# This is enough for the head of any request or response.
CAPTURED_BYTES = 2048
BUFFER_BYTES = 8 << 20


class Flags(IntFlag):
    FIN = 1
    SYN = 2
    RST = 4


@dataclass(frozen=True)
class Packet:
    time: float  # From the kernel, so it is exact even if this process is slow.
    client_port: int
    is_from_client: bool
    sequence: int
    flags: Flags
    payload: bytes


@contextmanager
def capture(server: Endpoint) -> Iterator[list[Packet]]:
    """Yields a list, which is complete when the block has ended."""
    packets: list[Packet] = []
    has_ended = threading.Event()

    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as tap:
        attach_filter(tap, server)
        tap.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
        tap.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
        tap.settimeout(0.1)
        tap.bind(("lo", ETH_P_IP))

        reader = threading.Thread(target=read_packets, args=(tap, server, packets, has_ended))
        reader.start()
        try:
            yield packets
        finally:
            has_ended.set()
            reader.join()

        _, dropped = struct.unpack("II", tap.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
        if dropped:
            raise CannotCompare(f"the capture has lost {dropped} packets; lower --at-once, or raise net.core.rmem_max")


def attach_filter(tap: socket.socket, server: Endpoint) -> None:
    """Lets only the packets from and to the server pass. On loopback, the IP header always has 20 bytes."""
    load_word, load_half_word, jump_if_equal, keep_bytes = 0x20, 0x28, 0x15, 0x06
    host = int(IPv4Address(server.host))

    # An instruction has an operation, the instructions to skip if it is true and if it is false, and an operand.
    program = [
        (load_word, 0, 0, 12),  # The source address.
        (jump_if_equal, 0, 2, host),
        (load_half_word, 0, 0, 20),  # The source port.
        (jump_if_equal, 4, 0, server.port),
        (load_word, 0, 0, 16),  # The destination address.
        (jump_if_equal, 0, 3, host),
        (load_half_word, 0, 0, 22),  # The destination port.
        (jump_if_equal, 0, 1, server.port),
        (keep_bytes, 0, 0, CAPTURED_BYTES),
        (keep_bytes, 0, 0, 0),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
    tap.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", len(program), ctypes.addressof(code)))


def read_packets(tap: socket.socket, server: Endpoint, packets: list[Packet], has_ended: threading.Event) -> None:
    while True:
        is_last_round = has_ended.is_set()
        try:
            data, [(_, _, timestamp)], _, _ = tap.recvmsg(CAPTURED_BYTES, socket.CMSG_SPACE(16))
        except TimeoutError:
            if is_last_round:
                return
        else:
            seconds, microseconds = struct.unpack("ll", timestamp)
            packets.append(parse_packet(data, seconds + microseconds / 1e6, server))


def parse_packet(data: bytes, time: float, server: Endpoint) -> Packet:
    segment = data[20:]
    source, destination, sequence, offset, flags = struct.unpack_from("!HHI4xBB", segment)
    is_from_client = destination == server.port
    header_bytes = (offset >> 4) * 4
    client_port = source if is_from_client else destination
    return Packet(time, client_port, is_from_client, sequence, Flags(flags), segment[header_bytes:])
