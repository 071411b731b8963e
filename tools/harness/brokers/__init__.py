# SPDX-License-Identifier: Apache-2.0
"""Debian's brokers and meshbridge as processes on loopback, for tests and benchmarks."""

from .bridge import Bridge
from .conda import CONDA_PREFIX
from .kafka import KafkaMock
from .rabbitmq import RabbitMQ
from .servers import NATS_SERVER, Certificates, Mosquitto, NatsServer, Postgres, nats_accepts

__all__ = [
    "CONDA_PREFIX",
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
