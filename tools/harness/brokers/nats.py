# SPDX-License-Identifier: Apache-2.0
"""Just enough of the NATS protocol to measure and inspect a stream without a client library.

python3 -m harness.brokers.nats PORT publish SUBJECT BODY | dump STREAM
"""

import base64
import json
import socket
import sys
from collections.abc import Iterator, Sequence
from typing import Any


class Client:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")
        self.inbox = f"_INBOX.{self.socket.getsockname()[1]}"
        self.socket.sendall(f'CONNECT {{"verbose":false,"headers":true}}\r\nSUB {self.inbox} 1\r\n'.encode())

    def subscribe(self, subject: str) -> None:
        self.socket.sendall(f"SUB {subject} 2\r\n".encode())

    def receive(self) -> bytes:
        """The next message, including its headers."""
        for line in self.reader:
            if line.startswith((b"MSG", b"HMSG")):
                return self.reader.read(int(line.split()[-1]) + 2)[:-2]
            if line.startswith(b"PING"):
                self.socket.sendall(b"PONG\r\n")
        raise ConnectionError("nats-server closed the connection")

    def frame(self, subject: str, body: bytes, headers: str = "") -> bytes:
        head = f"NATS/1.0\r\n{headers}\r\n".encode()
        return f"HPUB {subject} {self.inbox} {len(head)} {len(head) + len(body)}\r\n".encode() + head + body + b"\r\n"

    def request(self, subject: str, body: bytes = b"") -> Any:
        self.socket.sendall(self.frame(subject, body))
        return json.loads(self.receive())

    def pipeline(self, frames: Sequence[bytes], window: int) -> None:
        """Publish with one or two windows of unacknowledged messages."""
        pending = 0
        for start in range(0, len(frames), window):
            self.socket.sendall(b"".join(chunk := frames[start : start + window]))
            for _ in range(pending):
                assert b"error" not in self.receive()
            pending = len(chunk)
        for _ in range(pending):
            assert b"error" not in self.receive()

    def count(self, stream: str) -> int:
        return int(self.request(f"$JS.API.STREAM.INFO.{stream}").get("state", {}).get("messages", 0))

    def bodies(self, stream: str) -> Iterator[bytes]:
        for sequence in range(1, self.count(stream) + 1):
            reply = self.request(f"$JS.API.STREAM.MSG.GET.{stream}", json.dumps({"seq": sequence}).encode())
            yield base64.b64decode(reply["message"]["data"])


if __name__ == "__main__":
    match sys.argv[1:]:
        case [port, "publish", subject, body]:
            sys.exit(Client(int(port)).request(subject, body.encode()).get("error"))
        case [port, "dump", stream]:
            for message in Client(int(port)).bodies(stream):
                print(message.decode())
        case _:
            sys.exit(__doc__)
