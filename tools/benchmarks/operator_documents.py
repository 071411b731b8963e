# SPDX-License-Identifier: Apache-2.0
"""Signs group changes and revocations with a benchmark's throwaway keys.

With meshctl, each revocation would need an enrolled server. The articles FleetChangeFormat and TrustDocuments
have the layouts.
"""

import ctypes
import ctypes.util
import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from struct import pack

from harness import Server


@dataclass(frozen=True)
class DocumentKind:
    name: str
    key_file: str
    label: bytes
    route: str
    scope: str
    body: Callable[[str], bytes]
    """Returns the signed bytes of a document about the named site."""


def _string(text: str) -> bytes:
    return bytes([len(text)]) + text.encode()


def _now() -> bytes:
    return pack("<Q", time.time_ns() // 1_000_000)


def _addition_to_group(site: str) -> bytes:
    return b"\1" + _now() + b"\1" + _string("north") + _string(site) + b"\1"


def _revocation(site: str) -> bytes:
    """Revokes a random server and its ticket, and keeps its first 100 orders."""
    cutoff = _string("orders") + b"\1" + _string(site) + pack("<QQB", 1, 100, 0)
    ticket = b"\1\1" + os.urandom(16)
    return b"\1" + os.urandom(32) + _now() + _string("stolen") + pack("<H", 1) + cutoff + b"\1" + ticket


GROUP_CHANGES = DocumentKind(
    "group_changes", "enrol.key", b"MESH1 fleet", "/v1/fleet-changes", "_fleet@all", _addition_to_group
)
REVOCATIONS = DocumentKind("revocations", "revoke.key", b"MESH1 revoke", "/v1/revocations", "_revoked@all", _revocation)


class Signer:
    """Issues documents of one kind, each about another site."""

    def __init__(self, kind: DocumentKind, keys: Path, centre: Server) -> None:
        self.kind, self.count, self._centre = kind, 0, centre
        self._mesh = bytes.fromhex(centre.admin("GET", "/v1/root").json()["mesh_id"])
        self._sodium = ctypes.CDLL(ctypes.util.find_library("sodium"))
        self._public, self._secret = ctypes.create_string_buffer(32), ctypes.create_string_buffer(64)
        if self._sodium.sodium_init() < 0:
            raise RuntimeError("cannot initialise libsodium")
        self._sodium.crypto_sign_seed_keypair(self._public, self._secret, (keys / kind.key_file).read_bytes())

    def sign_next(self) -> bytes:
        self.count += 1
        body, signature = self.kind.body(f"other{self.count}"), ctypes.create_string_buffer(64)
        message = self.kind.label.ljust(32, b"\0") + self._mesh + pack("<Q", len(body)) + body
        self._sodium.crypto_sign_detached(signature, None, message, ctypes.c_ulonglong(len(message)), self._secret)
        return pack("<H", len(body)) + body + self._public.raw + signature.raw

    def submit(self, document: bytes) -> None:
        response = self._centre.admin("POST", self.kind.route, document)
        if response.status >= 300:
            raise RuntimeError(f"{self.kind.route} answered {response.status}: {response.body.decode()}")
