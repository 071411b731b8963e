# SPDX-License-Identifier: Apache-2.0
"""Releases that are published while another is on its way."""

import os
import time
from functools import partial
from pathlib import Path

from benchbed import Bed, median
from harness import eventually

from .fleet import Figures, Fleet, arrives, require
from .network import Network, Rates

MIB = 2**20
CORRECTED_AT = (0.6, 0.68, 0.76, 0.84)
PAGES = 20
PAGE_PATIENCE = 30


def film(bed: Bed, size: int) -> Path:
    folder = bed.path / "film"
    folder.mkdir()
    (folder / "film.bin").write_bytes(os.urandom(size))
    return folder


def write_page(folder: Path) -> None:
    (folder / "index.html").write_text(os.urandom(1000).hex())


def corrections() -> Figures:
    """The line's bytes for a film of 20 MiB, whose page is corrected four times during the download."""
    network = Network(Rates(4000, 4000))
    with Bed() as bed:
        fleet = Fleet(bed, network)
        folder = film(bed, 20 * MIB)
        write_page(folder)
        before, start = network.ip_bytes(), time.monotonic()
        release = fleet.publish("sign", folder)

        def has_reached(fraction: float) -> bool:
            time.sleep(0.2)
            return fleet.serves("sign", release) or fleet.progress("sign", release) >= fraction

        for fraction in CORRECTED_AT:
            require(partial(has_reached, fraction), f"{fraction:.0%} of {release}")
            write_page(folder)
            previous, release = release, fleet.publish("sign", folder)
            if fleet.serves("sign", previous) or fleet.progress("sign", previous) == 1:
                raise RuntimeError(f"{previous} arrived before its correction; the machine may be too busy")
        fleet.await_release("sign", release)
        seconds, sent = time.monotonic() - start, network.ip_bytes() - before
        fleet.verify("sign", folder)
    return {
        "ratio_to_one_copy": round(sent / (20 * MIB), 3),
        "wan_mib": round(sent / MIB, 1),
        "seconds": round(seconds, 1),
    }


def page() -> Figures:
    """The time of a 2 kB page beside 100 MiB at 2 Mbit/s. The first page that does not arrive ends the case."""
    network = Network(Rates(2000, 512))
    with Bed() as bed:
        fleet = Fleet(bed, network)
        films, board = film(bed, 100 * MIB), bed.path / "board"
        board.mkdir()
        large = fleet.publish("films", films)
        # By then the download has filled its window.
        eventually(lambda: fleet.progress("films", large) > 0.01, "the start of the film")
        times: list[float] = []
        while len(times) < PAGES:
            write_page(board)
            start = time.monotonic()
            release = fleet.publish("board", board)
            if not arrives(partial(fleet.serves, "board", release), PAGE_PATIENCE):
                break
            times.append(round(time.monotonic() - start, 2))
            fleet.verify("board", board)
        film_fraction = fleet.progress("films", large)
        if film_fraction == 1:
            raise RuntimeError("the film arrived before the last page")
        network.lift_limits()
        for channel, number, folder in (("films", large, films), ("board", release, board)):
            fleet.await_release(channel, number)
            fleet.verify(channel, folder)
    return {
        "worst_s": max(times) if len(times) == PAGES else f"over {PAGE_PATIENCE}",
        "median_s": median(times, 2) if times else None,
        "arrived": len(times),
        "film_fraction": round(film_fraction, 3),
    }
