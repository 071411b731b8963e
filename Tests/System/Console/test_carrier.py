# SPDX-License-Identifier: Apache-2.0
"""The console draws the links between sites."""

from .console import ConsoleTest


class Carrier(ConsoleTest):
    def test_each_end_shows_who_carries_whom(self):
        centre = self.mesh.join("centre")
        carrier = self.mesh.join("office", "bakery")
        carried = self.mesh.join("counter", "kiosk")
        centre.start()
        # The centre's link port is no proxy, so every dial of this shop fails.
        carried.start(f"--mesh-seeds={centre.address}", f"--mesh-proxy=http://{centre.address}")
        carrier.start(f"--mesh-seeds={centre.address},{carried.address}")
        carried.wait_until_caught_up()

        self.open(carried)
        self.see("The internet line is down", "carried by bakery/office")
        self.see_drawing("bakery: Carrier")
        self.look("carried")
        self.open(carrier)
        self.see("Everything is working.")
        self.see_drawing("kiosk: Carried")
        self.look("carrier")

        self.open(centre)
        self.visit("/fleet")
        self.see("Sites that carry others", "Line down")
        self.look("fleet-carriers")
        for site, label in (("bakery", "kiosk: Carried"), ("kiosk", "bakery: Carrier")):
            self.visit(f"/fleet/{site}")
            self.see_drawing(label)

    def see_drawing(self, label):
        self.find(f"//*[@role='img'][contains(@aria-label, '{label}')]")
