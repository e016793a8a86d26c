"""`python_servers.py PROTOCOL PORT PASSWORDS` serves one protocol, and appends each call to the file `arrivals`.

Each function imports its own library, so that a server restarts quickly.
"""

import asyncio
import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

HOST = "127.0.0.1"
Passwords = dict[str, str]


def record(user: str, label: str) -> None:
    with open("arrivals", "a") as arrivals:
        arrivals.write(f"{user} {label}\n")


async def serve_smtp(port: int, passwords: Passwords) -> None:
    from aiosmtpd.smtp import SMTP, AuthResult, Envelope, Session

    class Mailbox:
        async def handle_DATA(self, _server: SMTP, session: Session, envelope: Envelope) -> str:
            record(str(session.auth_data), envelope.rcpt_tos[0].partition("@")[0])
            return "250 OK"

    def authenticate(_server: SMTP, _session: Session, _envelope: Envelope, _mechanism: str, login: Any) -> AuthResult:
        user = login.login.decode()
        return AuthResult(success=passwords.get(user) == login.password.decode(), handled=False, auth_data=user)

    def new_session() -> SMTP:
        return SMTP(Mailbox(), hostname="shop.test", authenticator=authenticate, auth_require_tls=False)

    server = await asyncio.get_running_loop().create_server(new_session, HOST, port)
    await server.serve_forever()


async def serve_ftp(port: int, passwords: Passwords) -> None:
    from pyftpdlib.handlers import FTPHandler
    from pyftpdlib.servers import FTPServer

    os.makedirs("files", exist_ok=True)
    for user, password in passwords.items():
        FTPHandler.authorizer.add_user(user, password, "files", perm="elrw")
    FTPHandler.auth_failed_timeout = 0.001
    FTPHandler.on_file_received = lambda session, path: record(session.username, os.path.basename(path))
    FTPServer((HOST, port), FTPHandler).serve_forever()


async def serve_ssh(port: int, passwords: Passwords) -> None:
    import asyncssh

    class Accounts(asyncssh.SSHServer):
        def password_auth_supported(self) -> bool:
            return True

        def validate_password(self, username: str, password: str) -> bool:
            return passwords.get(username) == password

    class Files(asyncssh.SFTPServer):
        def open(self, path: bytes, pflags: int, attrs: asyncssh.SFTPAttrs) -> object:
            record(self.channel.get_extra_info("username"), os.path.basename(path.decode()))
            return super().open(path, pflags, attrs)

    os.makedirs("files", exist_ok=True)
    if not os.path.exists("host_key"):
        asyncssh.generate_private_key("ssh-ed25519").write_private_key("host_key")

    server = await asyncssh.listen(
        HOST,
        port,
        server_factory=Accounts,
        server_host_keys=["host_key"],
        sftp_factory=lambda channel: Files(channel, chroot=b"files"),
        allow_scp=True,
        reuse_address=True,
        gss_host=None,
    )
    await server.serve_forever()


async def serve_tcp(port: int, _passwords: Passwords) -> None:
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async for line in reader:
            record(*line.decode().split())
            writer.write(line)
        writer.close()

    server = await asyncio.start_server(echo, HOST, port)
    await server.serve_forever()


async def serve_grpc(port: int, passwords: Passwords) -> None:
    import grpc

    def echo(message: bytes, context: grpc.ServicerContext) -> bytes:
        token = dict(context.invocation_metadata())["authorization"].removeprefix("Bearer ")
        user, _, password = token.partition(".")
        if passwords.get(user) != password:
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "wrong token")

        # The only field is a short string, which follows its tag and its length.
        record(user, message[2:].decode())
        return message

    service = grpc.method_handlers_generic_handler("Calls", {"Record": grpc.unary_unary_rpc_method_handler(echo)})
    server = grpc.server(ThreadPoolExecutor(2), [service])
    server.add_insecure_port(f"{HOST}:{port}")
    server.start()
    server.wait_for_termination()


SERVERS = {
    "smtp": serve_smtp,
    "ftp": serve_ftp,
    "sftp": serve_ssh,
    "scp": serve_ssh,
    "tcp": serve_tcp,
    "grpc": serve_grpc,
}

if __name__ == "__main__":
    asyncio.run(SERVERS[sys.argv[1]](int(sys.argv[2]), json.loads(sys.argv[3])))
