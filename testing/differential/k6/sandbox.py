"""Moves this process into namespaces where every address is local and nothing leads out."""

import ctypes
import os
import socket
import struct
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..processes import CannotCompare, output_of

NEW_MOUNTS, NEW_USERS, NEW_NETWORK = 0x0002_0000, 0x1000_0000, 0x4000_0000
# Reserved for documentation. It is not a loopback address, because clients treat those differently.
ADDRESS_OF_ALL_NAMES = "192.0.2.1"
ASSIGNED_PORTS = "61000-65535"
TYPE_A = b"\x00\x01"


def enter() -> None:
    """Must be called before any thread starts. A new network namespace has only a loopback interface."""
    user, group = os.getuid(), os.getgid()
    if sys.platform != "linux":
        raise CannotCompare("refusing to run scripts without a network namespace, which needs Linux")
    if ctypes.CDLL(None, use_errno=True).unshare(NEW_USERS | NEW_NETWORK | NEW_MOUNTS) != 0:
        raise CannotCompare(f"refusing to run scripts without a network namespace: {os.strerror(ctypes.get_errno())}")
    for name, text in (("setgroups", "deny"), ("uid_map", f"0 {user} 1"), ("gid_map", f"0 {group} 1")):
        Path("/proc/self", name).write_text(text)
    output_of("mount", "--make-rprivate", "/")
    output_of("ip", "link", "set", "lo", "up")
    output_of("ip", "route", "add", "local", "0.0.0.0/0", "dev", "lo")


def redirect_all_ports(port: int) -> None:
    """The exception is for Hyperscale, which connects to itself at ports that the kernel assigns."""
    Path("/proc/sys/net/ipv4/ip_local_port_range").write_text(ASSIGNED_PORTS.replace("-", " "))
    rules = f"ip daddr 127.0.0.1 tcp dport {ASSIGNED_PORTS} accept; meta l4proto tcp redirect to :{port};"
    output_of("nft", f"table ip conformance {{ chain output {{ type nat hook output priority -100; {rules} }}; }}")


def resolve_all_names(scratch: Path) -> None:
    # Without the second file, names could go to a resolver of the host through a Unix socket.
    files = {"resolv.conf": "nameserver 127.0.0.1\n", "nsswitch.conf": "hosts: files dns\n"}
    for name, text in files.items():
        if Path("/etc", name).exists():
            (scratch / name).write_text(text)
            output_of("mount", "--bind", scratch / name, f"/etc/{name}")
    if Path("/var/run/nscd").is_dir():
        output_of("mount", "-t", "tmpfs", "tmpfs", "/var/run/nscd")
    listener = socket.socket(type=socket.SOCK_DGRAM)
    listener.bind(("127.0.0.1", 53))
    threading.Thread(target=answer_queries, args=(listener,), daemon=True).start()


def answer_queries(listener: socket.socket) -> None:
    while True:
        query, client = listener.recvfrom(512)
        question = query[12 : query.index(b"\0", 12) + 5]
        record = b""
        if question[-4:-2] == TYPE_A:
            record = struct.pack(">HHHIH", 0xC00C, 1, 1, 60, 4) + socket.inet_aton(ADDRESS_OF_ALL_NAMES)
        listener.sendto(query[:2] + struct.pack(">5H", 0x8580, 1, bool(record), 0, 0) + question + record, client)


@contextmanager
def disposable_view(folder: Path, scratch: Path) -> Iterator[None]:
    """Changes to the folder go to memory, and other processes do not see them."""
    layers = scratch / "layers"
    layers.mkdir()
    output_of("mount", "-t", "tmpfs", "tmpfs", layers)
    try:
        for name in ("upper", "work"):
            (layers / name).mkdir()
        options = f"lowerdir={folder},upperdir={layers}/upper,workdir={layers}/work,userxattr"
        output_of("mount", "-t", "overlay", "overlay", "-o", options, folder)
        yield
    finally:
        output_of("umount", "--lazy", layers)
