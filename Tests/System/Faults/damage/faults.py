# SPDX-License-Identifier: Apache-2.0
"""Ways in which disks and people damage a file."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random
from typing import Literal

PAGE = 4096

State = Literal["stopped", "killed", "running"]


def overwrite(path: Path, offset: int, data: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)


def flip_bits(path: Path, random: Random, count: int, within: range | None = None) -> None:
    data = path.read_bytes()
    for offset in random.sample(within or range(len(data)), count):
        overwrite(path, offset, bytes([data[offset] ^ 1 << random.randrange(8)]))


def zero_page(path: Path, random: Random) -> None:
    data = path.read_bytes()
    used = [offset for offset in range(0, len(data), PAGE) if any(data[offset : offset + PAGE])]
    overwrite(path, random.choice(used), bytes(PAGE))


def scramble_pages(path: Path, random: Random) -> None:
    overwrite(path, random.randrange(path.stat().st_size - 8 * PAGE), random.randbytes(8 * PAGE))


def zero_header(path: Path, _: Random) -> None:
    overwrite(path, 0, bytes(100))


def halve(path: Path, _: Random) -> None:
    os.truncate(path, path.stat().st_size // 2)


def remove(path: Path, _: Random) -> None:
    path.unlink()


@dataclass(frozen=True)
class Fault:
    name: str
    state: State
    apply: Callable[[Path, Random], None]
    file: str = "mesh.sqlite"
    max_lost: int | None = None
    """How many unreplicated writes it may cost; None if it can destroy them all."""


def database_faults(state: State) -> list[Fault]:
    return [
        Fault("zeroed page", state, zero_page, max_lost=15),
        Fault("halved file", state, halve),
        Fault("100 flipped bits", state, partial(flip_bits, count=100), max_lost=15),
        Fault("1 flipped bit", state, partial(flip_bits, count=1), max_lost=0),
        Fault("zeroed header", state, zero_header, max_lost=0),
        Fault("32 KiB of noise", state, scramble_pages),
        Fault("removed file", state, remove, max_lost=0 if state == "running" else None),
    ]


FAULTS: list[Fault] = [
    *database_faults("stopped"),
    *database_faults("running"),
    Fault("flipped schema version", "stopped", partial(flip_bits, count=1, within=range(60, 64)), max_lost=0),
    Fault("1 flipped WAL bit", "killed", partial(flip_bits, count=1), "mesh.sqlite-wal", max_lost=1),
    Fault("zeroed WAL block", "killed", zero_page, "mesh.sqlite-wal", max_lost=2),
    Fault("zeroed WAL header", "killed", zero_header, "mesh.sqlite-wal", max_lost=0),
    Fault("halved WAL", "killed", halve, "mesh.sqlite-wal"),
    Fault("removed WAL", "running", remove, "mesh.sqlite-wal", max_lost=0),
]
