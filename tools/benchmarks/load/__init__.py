# SPDX-License-Identifier: Apache-2.0
"""One load generator for Holdfast and its peers, and the requests that the benchmarks send with it."""

import hashlib
import json
import os
import subprocess
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path
from typing import ClassVar, Literal

from harness import TOP

VALUE = '"{sequence}' + "{hexnoise}" * 28 + '01234567"'
"""300 bytes of JSON. They are random, so that a link gains little by compression."""
SLOW_SYNC_US: int = 5000
KEYS = 1000


@cache
def compiled(source: Path, *flags: str) -> Path:
    output: Path = TOP / ".build/bench" / f"{source.stem}-{hashlib.shake_128(source.read_bytes()).hexdigest(6)}"
    if not output.exists():
        output.parent.mkdir(parents=True, exist_ok=True)
        partial = output.with_suffix(f".{os.getpid()}")
        subprocess.run(["cc", "-O2", "-Wall", "-Wextra", *flags, "-o", partial, source], check=True)
        partial.rename(output)
    return output


@dataclass(frozen=True)
class Result:
    operations: int
    seconds: float
    p50_us: float | None = None
    p99_us: float | None = None

    @property
    def rate(self) -> float:
        return self.operations / self.seconds


@dataclass(frozen=True)
class Load:
    """A request to repeat. In `request` and `expect`, these placeholders become ten digits:

    {sequence}  a number that no other request of this run or of a finished one has
    {keyindex}  each number below `keys` in turn, in scattered order
    {clientid}  the connection's number
    {hexnoise}  a random hexadecimal number
    """

    request: str
    expect: str = ""
    """Text that every response body must contain within its first 128 KiB."""
    length: int = 0
    """The length of every HTTP response body, or 0 for any."""
    keys: int = KEYS
    interval: float = 0
    """Seconds from one request to the next, or 0 for no pause. An overdue request counts its delay as latency."""
    protocol: Literal["http", "nats"] = "http"

    def run(
        self, port: int, connections: int = 1, *, seconds: float = 0, requests: int = 0, wrapper: Sequence[str] = ()
    ) -> Result:
        """Load a loopback port for a time or a number of requests. `wrapper` may enter a network namespace."""
        return self.start(port, connections, seconds=seconds, requests=requests, wrapper=wrapper).result()

    def start(
        self, port: int, connections: int = 1, *, seconds: float = 0, requests: int = 0, wrapper: Sequence[str] = ()
    ) -> "Run":
        options = asdict(self) | {"port": port, "connections": connections, "first": Run.sent}
        options |= {"seconds": seconds, "requests": requests}
        program = compiled(Path(__file__).with_name("load.c"))
        command = [*wrapper, str(program), *(f"{name}={value}" for name, value in options.items())]
        return Run(self, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, errors="replace"))


@dataclass(frozen=True)
class Run:
    load: Load
    process: subprocess.Popen[str]

    sent: ClassVar[int] = 0

    def stop(self) -> None:
        """Requests that are in flight or overdue still complete."""
        self.process.terminate()

    def result(self) -> Result:
        output, errors = self.process.communicate()
        if self.process.returncode != 0:
            raise RuntimeError(f"{self.load.request.splitlines()[0]}: {errors}")
        result = Result(**json.loads(output))
        Run.sent += result.operations
        return result


def slow_disk_wrapper() -> list[str]:
    """A command that runs a program with the syncs of a shop's disk."""
    return [str(compiled(Path(__file__).with_name("slowdisk.c"))), str(SLOW_SYNC_US)]


def get(path: str, expect: str = "", length: int = 0, keys: int = KEYS) -> Load:
    return Load(f"GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n", expect, length, keys)


def write(method: str, path: str, body: str = VALUE, *, idempotent: bool = False) -> Load:
    media = "merge-patch+json" if method == "PATCH" else "json"
    head = f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/{media}\r\n"
    if idempotent:
        head += "Idempotency-Key: till-{sequence}\r\n"
    return Load(f"{head}Content-Length: {len(body.encode())}\r\n\r\n{body}", '"reached":true')


def publish(subject: str, *, idempotent: bool = False) -> Load:
    if idempotent:
        headers = "NATS/1.0\r\nNats-Msg-Id: till-{sequence}\r\n\r\n"
        head = f"HPUB {subject} reply.{{clientid}} {len(headers)} {len(headers) + len(VALUE)}\r\n{headers}"
    else:
        head = f"PUB {subject} reply.{{clientid}} {len(VALUE)}\r\n"
    return Load(f"{head}{VALUE}\r\n", '"seq"', protocol="nats")


PUT = write("PUT", "/v1/records/rec/w{sequence}")
OVERWRITE = write("PUT", "/v1/records/rec/k{keyindex}", idempotent=True)
INCREMENT = write("POST", "/v1/records/count/k{keyindex}/increment", '{"by":-1}', idempotent=True)
ORDER = write("PUT", "/v1/records/orders/o{sequence}", idempotent=True)
TILL = write("PUT", "/v1/records/orders/o{sequence}?ack=site:2", idempotent=True)
PUBLISH = publish("rec.w{sequence}")
