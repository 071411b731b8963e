# SPDX-License-Identifier: Apache-2.0
"""OpenSSH without a network."""

from pathlib import Path


def install_ssh(sandbox):
    """Let the sandbox's programs log in to this machine as root@hq, through a pipe to a private sshd."""
    home = sandbox.path
    Path("/run/sshd").mkdir(exist_ok=True)
    sandbox.run("/usr/bin/ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", home / "key")
    sshd = f"/usr/sbin/sshd -i -f /dev/null -h {home}/key -oStrictModes=no -oAuthorizedKeysFile={home}/key.pub"
    options = f"-F none -i {home}/key -oStrictHostKeyChecking=no -oUserKnownHostsFile={home}/hosts"
    (home / "ssh").write_text(f'#!/bin/sh\nexec /usr/bin/ssh {options} -o "ProxyCommand={sshd}" "$@"\n')
    (home / "ssh").chmod(0o700)
    sandbox.env["PATH"] = f"{home}:{sandbox.env['PATH']}"
