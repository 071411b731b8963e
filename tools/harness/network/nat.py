# SPDX-License-Identifier: Apache-2.0
"""The connection tracking of a NAT router, in the current network namespace, which must be a private one."""

import subprocess
from pathlib import Path


def forget_idle_connections(seconds: int, reset: bool) -> None:
    """Packets of a connection that was idle for longer get a TCP reset, or else are dropped silently."""
    verdict = "tcp flags & rst == 0 reject with tcp reset" if reset else "drop"
    rules = f"""
        table inet router {{
            chain forget {{
                type filter hook input priority 0
                meta l4proto tcp ct state invalid {verdict}
            }}
        }}
    """
    subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)
    settings = Path("/proc/sys/net/netfilter")
    (settings / "nf_conntrack_tcp_loose").write_text("0")
    (settings / "nf_conntrack_tcp_timeout_established").write_text(str(seconds))
