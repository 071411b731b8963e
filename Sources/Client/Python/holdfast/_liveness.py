# SPDX-License-Identifier: Apache-2.0
"""Decides whether a server is slow or gone, without a clock or I/O. Internals/Clients.md states the rule."""

import math
from dataclasses import dataclass, field

# A named statement may run for 5 s, and a server takes as long to report a hung disk.
_WORK_SECONDS_MAX = 6
# An upload has stalled if it is slower than this many bytes per second.
_STALLED_UPLOAD_RATE = 4000
# A probe is assumed to wait behind uploads that drain at this many bytes per second.
_BUFFERED_UPLOAD_RATE = 32_000


@dataclass
class Wait:
    """One wait for a part of a response. `delay` is the silence that the server may intend."""

    since: float
    delay: float
    suspected_at: float = -math.inf


@dataclass(frozen=True)
class Verdict:
    pause: float
    """The next check is due after this many seconds."""
    probes: bool = False
    is_gone: bool = False


@dataclass
class Liveness:
    """What all requests to one server know about it. A race between their threads costs only an extra probe."""

    patience: float
    uploads: dict[object, int] = field(default_factory=dict)
    """The size of each open request's body."""
    heard_at: float = -math.inf
    _probed_at: float = -math.inf

    @property
    def _upload_bytes(self) -> int:
        return sum(self.uploads.copy().values())

    @property
    def upload_delay(self) -> float:
        """How long a probe or a new connection may wait behind the uploads."""
        return min(self._upload_bytes / _BUFFERED_UPLOAD_RATE, 5 * self.patience)

    @property
    def probe_timeout(self) -> float:
        return 0.75 * self.patience + self.upload_delay

    def limit(self, delay: float) -> float:
        """How long a request may make no progress, although the server shows signs of life."""
        return self.patience + delay + _WORK_SECONDS_MAX + self._upload_bytes / _STALLED_UPLOAD_RATE

    def check(self, wait: Wait, now: float) -> Verdict:
        step = self.patience / 4
        silent_since = max(wait.since, self.heard_at)
        if (until_probe := silent_since + min(wait.delay, self.patience) + step - now) > 0:
            return Verdict(until_probe)
        # The probe gets its full time, even if this check comes late in a busy process.
        if wait.suspected_at <= silent_since:
            wait.suspected_at = now
        if (remaining := wait.suspected_at + self.probe_timeout - now) <= 0:
            return Verdict(step, is_gone=True)
        # All requests share the probes, and a second probe makes up for a lost one.
        probes = self._probed_at <= self.heard_at or now >= self._probed_at + self.probe_timeout / 2
        if probes:
            self._probed_at = now
        return Verdict(min(step, remaining), probes)
