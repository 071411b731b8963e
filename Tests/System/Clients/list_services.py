# SPDX-License-Identifier: Apache-2.0
"""Prints a line for each server that appears or disappears in DNS-SD."""

import json
import socket
import time

import zeroconf


class Listener:
    def add_service(self, browser, kind, name):
        while not (found := browser.get_service_info(kind, name, 3000)):
            pass
        addresses = [socket.inet_ntoa(one) for one in found.addresses if len(one) == 4]
        fields = [found.properties[b"server"].decode(), addresses, found.port, found.server.rstrip(".")]
        print("found", json.dumps(fields), flush=True)

    def remove_service(self, browser, kind, name):
        print("gone", json.dumps(name), flush=True)

    def update_service(self, *_):
        pass


zeroconf.ServiceBrowser(zeroconf.Zeroconf(), "_holdfast._tcp.local.", Listener())
# This ends before the records expire, which would look like a server's goodbye.
time.sleep(40)
