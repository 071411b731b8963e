# SPDX-License-Identifier: Apache-2.0
"""A new release keeps what the download of the previous one has received."""

import random

from harness import eventually

FILM_BYTES = 4 << 20
RATE = "--content-rate=512"


def test_corrections_and_a_restart_during_a_download_cost_one_copy(centre):
    shop = centre.add("shop", "s1", RATE)
    film = random.Random(1).randbytes(FILM_BYTES)

    def received():
        return shop.events("content_bytes_far")

    centre.publish({"index.html": b"one", "film": film})
    eventually(lambda: received() > FILM_BYTES / 4, "a quarter of the film")
    centre.publish({"index.html": b"two"})
    eventually(lambda: received() > FILM_BYTES / 2, "half of the film")
    assert shop.get("/content/web/").status == 404
    before_restart = received()
    shop.kill()
    centre.publish({"index.html": b"three"})
    shop.options.remove(RATE)
    shop.start()

    shop.wait_for_body("/content/web/", b"three")
    assert shop.get("/content/web/film").body == film
    assert before_restart + received() < 1.15 * FILM_BYTES
    assert not list((shop.data / "content/web/trees").glob("*.part"))
