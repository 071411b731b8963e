# SPDX-License-Identifier: Apache-2.0
"""A stand-in for a public certificate authority, made by OpenSSL."""

import socket
import ssl
from dataclasses import dataclass
from pathlib import Path

from .clock import FAKETIME
from .sandbox import Sandbox

ECDSA = "-newkey ec -pkeyopt ec_paramgen_curve:P-256"
RSA = "-newkey rsa:2048"


@dataclass(frozen=True)
class Lineage:
    """A certificate in the files that certbot writes."""

    folder: Path

    @property
    def chain(self) -> Path:
        return self.folder / "fullchain.pem"

    @property
    def key(self) -> Path:
        return self.folder / "privkey.pem"

    @property
    def der(self) -> bytes:
        return ssl.PEM_cert_to_DER_cert((self.folder / "cert.pem").read_text())

    @property
    def flags(self) -> list[str]:
        return [f"--chain={self.chain}", f"--key={self.key}"]


class PublicAuthority:
    """A root, which the programs that start later trust, and an intermediate that issues certificates for 90 days."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.root = sandbox.path / "public-root.pem"
        sandbox.env["SSL_CERT_FILE"] = str(self.root)
        self._count = 0
        self._request(f"{ECDSA} -subj /CN=Root -keyout public-root.key -out {self.root}")
        signer = f"-CA {self.root} -CAkey public-root.key"
        self._request(f"{ECDSA} -subj /CN=Issuer {signer} -keyout public-issuer.key -out public-issuer.pem")

    def issue(self, *names: str, key: str = ECDSA, age_days: float = 0) -> Lineage:
        self._count += 1
        lineage = Lineage(self.sandbox.path / f"lineage-{self._count}")
        lineage.folder.mkdir()
        certificate = lineage.folder / "cert.pem"
        extensions = ["basicConstraints=critical,CA:FALSE", "extendedKeyUsage=serverAuth"]
        extensions += ["subjectAltName=" + ",".join(f"DNS:{name}" for name in names)] if names else []
        self._request(
            f"{key} -subj /CN=Server -CA public-issuer.pem -CAkey public-issuer.key -keyout {lineage.key} "
            f"-out {certificate} -addext {' -addext '.join(extensions)}",
            age_days,
        )
        lineage.chain.write_text(certificate.read_text() + (self.sandbox.path / "public-issuer.pem").read_text())
        return lineage

    def _request(self, words: str, age_days: float = 0) -> None:
        clock = {"LD_PRELOAD": str(FAKETIME), "FAKETIME": f"{-age_days:+}d"} if age_days else {}
        self.sandbox.run("/usr/bin/openssl", "req", "-x509", "-noenc", "-days", "90", *words.split(), env=clock)


def presented(port: int, name: str, trusting: Path) -> bytes | None:
    """The certificate that a loopback port presents for a name, or None unless it passes verification."""
    context = ssl.create_default_context(cafile=trusting)
    try:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname=name) as client:
            return client.getpeercert(binary_form=True)
    except ssl.SSLCertVerificationError:
        return None
