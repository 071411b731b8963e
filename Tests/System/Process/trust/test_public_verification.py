# SPDX-License-Identifier: Apache-2.0
"""A public certificate is verified as a phone would, and replaces a better one only with consent."""

import base64
import ssl

from harness import ExitCode, eventually
from harness.authority import ECDSA

from .test_public_certificate import NAME, Cinema


def rejected_chains(cinema):
    """The flags of certificates for the right name that no phone accepts, each with the reason."""

    def openssl(words):
        cinema.sandbox.run("/usr/bin/openssl", *words.split())

    def issue(name, issuer, purpose="serverAuth"):
        fields = ["basicConstraints=CA:FALSE", f"subjectAltName=DNS:{NAME}", f"extendedKeyUsage={purpose}"]
        signer = f"-CA {issuer}.pem -CAkey {issuer}.key -addext {' -addext '.join(fields)}"
        openssl(f"req -x509 {ECDSA} -noenc -days 90 -subj /CN=Server {signer} -keyout {name}.key -out {name}.pem")
        with (cinema.sandbox.path / f"{name}.pem").open("a") as chain:
            chain.write((cinema.sandbox.path / f"{issuer}.pem").read_text())
        return [f"--chain={name}.pem", f"--key={name}.key"]

    openssl(f"req -x509 {ECDSA} -noenc -subj /CN=Staging -keyout staging.key -out staging.pem")
    openssl(f"req -new {ECDSA} -noenc -subj /CN=Old -addext basicConstraints=CA:TRUE -keyout old.key -out old.csr")
    openssl(
        "x509 -req -in old.csr -copy_extensions copy -days -1 -CA public-root.pem -CAkey public-root.key -out old.pem"
    )
    good = cinema.public.issue(NAME)
    return [
        ([f"--chain={good.folder}/cert.pem", f"--key={good.key}"], "lacks an issuer"),
        (issue("client", "public-issuer", "clientAuth"), "purpose"),
        (issue("orphan", "old"), "has expired (issuer 1"),
        (issue("trial", "staging"), "phones would reject"),
    ]


def test_only_a_good_renewal_goes_ahead_unattended(sandbox):
    cinema = Cinema(sandbox)
    a, issue = cinema.start("a"), cinema.public.issue
    installed = issue(NAME, f"a.{NAME}", age_days=30)
    assert cinema.command(*installed.flags).returncode == ExitCode.SUCCESS
    other, rejected = issue("lux.example"), rejected_chains(cinema)
    for flags, reason in (
        *rejected,
        (other.flags, f"no longer connect to {NAME}"),
        (issue(NAME).flags, f"no longer connect to a.{NAME}"),
        (issue(NAME, f"a.{NAME}", age_days=60).flags, "30 d before the installed one"),
        (["--remove"], f"no longer connect to {NAME}"),
    ):
        result = cinema.command(*flags, "--force")
        assert (result.returncode, reason in result.stderr) == (ExitCode.ERROR, True), result.stderr

    chain = other.der + ssl.PEM_cert_to_DER_cert((sandbox.path / "public-issuer.pem").read_text())
    body = {"chain": base64.b64encode(chain).decode(), "key": base64.b64encode(other.key.read_bytes()).decode()}
    response = cinema.centre.admin("PUT", "/v1/public-certificate?site=rex", body | {"force": True})
    assert (response.status, f"no longer connect to {NAME}" in response.json()["detail"]) == (400, True)
    assert cinema.phone_sees(a) == installed.der

    renewed = issue(NAME, f"*.{NAME}")
    assert cinema.command(*renewed.flags).returncode == ExitCode.SUCCESS
    assert cinema.phone_sees(a) == renewed.der

    assert cinema.command(*rejected[0][0], "--yes").returncode == ExitCode.SUCCESS
    eventually(lambda: cinema.reports("public_certificate_unusable", "phones reject it"), "the issue at the centre")
    assert cinema.command().returncode == ExitCode.DEGRADED
    assert cinema.command(*issue(NAME).flags).returncode == ExitCode.SUCCESS
    eventually(lambda: not cinema.reports("public_certificate_unusable"), "the end of the issue")
