# SPDX-License-Identifier: Apache-2.0
"""Debian's brokers and meshbridge as processes on loopback, for tests and benchmarks."""

from .bridge import Bridge
from .servers import NATS_SERVER, Certificates, KafkaMock, Mosquitto, NatsServer, Postgres, RabbitMQ, nats_accepts

__all__ = [
    "NATS_SERVER",
    "Bridge",
    "Certificates",
    "KafkaMock",
    "Mosquitto",
    "NatsServer",
    "Postgres",
    "RabbitMQ",
    "nats_accepts",
]
