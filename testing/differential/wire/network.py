"""Moves the suite into a network namespace of its own, where it may capture packets and no other program sends any."""

import ctypes
import fcntl
import itertools
import os
import socket
import struct
import sys
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path

from ..k6.sandbox import NEW_NETWORK, NEW_USERS
from ..processes import CannotCompare

SET_INTERFACE_FLAGS = 0x8914
INTERFACE_UP = 1

host_numbers = itertools.count(int(IPv4Address("127.1.0.1")))


@dataclass(frozen=True)
class Endpoint:
    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


def enter_namespace() -> None:
    """Must be called before any thread starts. Users keep their IDs, because Apache refuses to serve as root."""
    if sys.platform != "linux":
        raise CannotCompare("the packet capture needs Linux")

    user = os.getuid()
    group = os.getgid()
    namespaces = NEW_NETWORK if user == 0 else NEW_NETWORK | NEW_USERS
    if ctypes.CDLL(None, use_errno=True).unshare(namespaces) != 0:
        raise CannotCompare(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")

    if user != 0:
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"{user} {user} 1")
        Path("/proc/self/gid_map").write_text(f"{group} {group} 1")

    # The program `ip` would lose the privileges that an ordinary user has in the new namespace.
    with socket.socket() as handle:
        fcntl.ioctl(handle, SET_INTERFACE_FLAGS, struct.pack("16sH22x", b"lo", INTERFACE_UP))


def unused_host() -> str:
    """Each run has a loopback address of its own, which tells its packets apart even if it shares a server."""
    return str(IPv4Address(next(host_numbers)))
