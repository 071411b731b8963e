# SPDX-License-Identifier: Apache-2.0
"""The table of faults. The longest rows come first, so that they run beside the others."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace

from . import content_faults as content
from . import host_faults as host
from . import incident_faults as incident
from . import member_faults as member
from . import network_faults as network
from . import route_faults as route
from . import till_faults as till
from .bed import Bed
from .judge import Harm, Outage
from .row import Injector, Proof, Row, Scene, Target

GATEWAY, NEIGHBOUR, CENTRE, SITE = Target.GATEWAY, Target.NEIGHBOUR, Target.CENTRE, Target.SITE
EACH = GATEWAY, NEIGHBOUR, CENTRE
SLOW = 105
"""The manual allows 90 s where the only evidence is a missing report, and less for a stalled release or a copy."""
COPY = "^incident.*(cop[yi]|clon)"
ROLLBACK = "^incident(?=.*floor)(?=.*number)(?=.*roll)"
COPY_CODES = "copied", "incident", "url_failing"
"""The copy has another address, which the certificate lacks."""
NO_SPACE = "disk_full", "disk_low", "content_failed"


@contextmanager
def nothing(it: Scene) -> Iterator[Proof]:
    """The control: no fault."""
    yield lambda: all(server.process.poll() is None for server in it.bed.hosts)


def fake_clocks_with_majority(bed: Bed) -> None:
    """One site alone cannot outvote the centre's clock."""
    network.add_second_site(bed)
    host.fake_clocks(bed)


def clock_rows(fault: str, inject: Injector) -> list[Row]:
    row = Row(fault, Harm.AILING, inject, "clock", host.fake_clocks).shown_as("clock_wrong")
    return [*row.at(GATEWAY, NEIGHBOUR), *replace(row, prepare=fake_clocks_with_majority).at(CENTRE)]


def failover_rows(seed: str, prepare: Callable[[Bed], None]) -> list[Row]:
    full = Row(f"{seed}-disk-full", Harm.BROKEN, route.disk_full, "disk", prepare).shown_as(*NO_SPACE)
    paused = Row(f"{seed}-pause", Harm.ISOLATED, route.pause, prepare=prepare, silences=True)
    return [*full.at(Target.SECOND_CENTRE), *paused.at(Target.SECOND_CENTRE)]


ROWS: list[Row] = [
    *Row("forgetful-nat", Harm.MASKED, network.forgetful_nat, prepare=network.meter_behind_nat).at(SITE),
    *Row("idle-wan-cut", Harm.MASKED, network.idle_wan_cut).at(GATEWAY),
    *Row("crash-loop", Harm.BROKEN, host.crash_loop, "restart", headline="^restarting", silences=True)
    .shown_as("restarting")
    .at(NEIGHBOUR),
    *Row("disk-slow", Harm.BROKEN, host.disk_slow, "disk", host.intercept_syncs, headline="disk")
    .shown_as("disk_stalled")
    .at(NEIGHBOUR),
    *Row("held", Harm.OUTDATED, content.held, "kiosk", host.fake_clocks, headline="content.hours").at(SITE),
    *Row("split", Harm.SPLIT, network.split, headline="s1/a.*s1/b|s1/b.*s1/a").at(SITE),
    *Row(
        "dead-metered",
        Harm.ISOLATED,
        network.dead_metered,
        prepare=network.meter_behind_nat,
        headline="^(away|suspect)",
        silences=True,
    ).at(SITE),
    *Row("loopback", Harm.AILING, till.loopback, "loopback", headline="loopback", outage=Outage.TARGET)
    .shown_as("url_failing")
    .at(NEIGHBOUR),
    *Row(
        "wrong-address",
        Harm.AILING,
        till.wrong_address,
        "certificate",
        headline="certificate",
        outage=Outage.TARGET,
        needs_tls=True,
    )
    .shown_as("url_failing")
    .at(NEIGHBOUR),
    *Row("stranded-stock", Harm.ISOLATED, till.stranded_stock, headline="stock", outage=Outage.SITE, silences=True).at(
        NEIGHBOUR
    ),
    *Row(
        "token-expiring", Harm.AILING, till.token_expiring, "token", host.fake_clocks, headline="^token_expiring.*till-"
    )
    .shown_as("token_expiring")
    .at(SITE),
    *Row(
        "token-expired",
        Harm.AILING,
        till.token_expired,
        "token",
        headline="token.*expired|expired.*token",
        outage=Outage.TARGET,
    )
    .shown_as("token_expiring")
    .at(SITE),
    *Row(
        "invalid-settings",
        Harm.AILING,
        till.invalid_settings,
        "settings",
        till.use_settings_files,
        headline="^settings_invalid",
    )
    .shown_as("settings_invalid")
    .at(NEIGHBOUR),
    *Row("stranger", Harm.NONE, till.stranger).at(SITE),
    *Row("copied", Harm.BROKEN, incident.copied, report_seconds=SLOW, headline=COPY)
    .shown_as(*COPY_CODES)
    .at(NEIGHBOUR),
    *Row("cloned", Harm.BROKEN, incident.cloned, prepare=incident.one_server, headline=COPY)
    .shown_as(*COPY_CODES)
    .at(GATEWAY),
    *Row("discarded", Harm.DAMAGED, incident.discarded, headline="^incident.*discard")
    .shown_as("incident")
    .at(NEIGHBOUR),
    *Row("rolled-back", Harm.DAMAGED, incident.rolled_back, prepare=incident.one_server, headline=ROLLBACK)
    .shown_as("incident")
    .at(GATEWAY),
    *Row("none", Harm.NONE, nothing).at(SITE),
    *Row("wan-cut", Harm.MASKED, network.wan_cut).at(GATEWAY, NEIGHBOUR),
    *Row("wan-cut", Harm.ISOLATED, network.wan_cut).at(SITE),
    *Row("cable", Harm.ISOLATED, network.cable, outage=Outage.TARGET).at(*EACH),
    *Row("deaf", Harm.ISOLATED, network.deaf).at(*EACH),
    *Row("mute", Harm.ISOLATED, network.mute).at(*EACH),
    *Row("second-site", Harm.MASKED, network.second_site, prepare=network.add_second_site).at(GATEWAY),
    *Row("no-tcp", Harm.MASKED, network.no_tcp, "TCP|firewall").at(SITE),
    *Row("portal", Harm.MASKED, network.portal).at(GATEWAY),
    *Row("portal", Harm.ISOLATED, network.portal, "portal|web server").at(SITE),
    *Row("no-dns", Harm.MASKED, network.no_dns, prepare=network.use_seed_name).at(SITE),
    *Row("flapping", Harm.NONE, network.flapping).at(SITE),
    *Row("slow-link", Harm.NONE, network.slow_link).at(SITE),
    *Row("small-mtu", Harm.NONE, route.small_mtu).at(SITE),
    *Row("no-multicast", Harm.NONE, route.no_multicast, prepare=route.block_multicast).at(SITE),
    *Row("no-backend", Harm.ISOLATED, route.no_backend, "^unreachable.*7374.*balancer", route.one_behind_balancer).at(
        SITE
    ),
    *failover_rows("roundrobin", route.round_robin),
    *failover_rows("leastconn", route.least_connections),
    *failover_rows("name", route.two_addresses),
    *Row("kill", Harm.ISOLATED, host.kill, silences=True).at(*EACH),
    *Row("stop", Harm.ISOLATED, host.stop, silences=True).at(GATEWAY),
    *Row("pause", Harm.ISOLATED, host.pause, silences=True).at(*EACH),
    *Row("slow-cpu", Harm.SLOWED, host.slow_cpu, report_seconds=SLOW, silences=True).at(*EACH),
    *Row("descriptors", Harm.BROKEN, host.descriptors, report_seconds=SLOW, silences=True)
    .shown_as("no_descriptors", "content_failed")
    .at(*EACH),
    *Row("disk-full", Harm.BROKEN, host.disk_full, "disk").shown_as(*NO_SPACE).at(*EACH),
    *Row("disk-hung", Harm.BROKEN, host.disk_hung, "disk").shown_as("disk_stalled").at(*EACH),
    *Row("disk-read-only", Harm.BROKEN, host.disk_read_only, "disk")
    .shown_as("disk_read_only", "content_failed")
    .at(*EACH),
    *Row("inodes", Harm.BROKEN, host.inodes, "disk|inode|space", report_seconds=SLOW).shown_as(*NO_SPACE).at(*EACH),
    *clock_rows("clock-ahead", host.clock_ahead),
    *clock_rows("clock-behind", host.clock_behind),
    *Row(
        "certificate",
        Harm.AILING,
        host.certificate,
        "certificate",
        outage=Outage.TARGET,
        needs_tls=True,
        bars_clients=True,
    )
    .shown_as("certificate_expiring", "certificate_expired")
    .at(*EACH),
    *Row("no-room", Harm.OUTDATED, content.no_room, "kiosk").shown_as("content_failed").at(GATEWAY, NEIGHBOUR),
    *Row("probe", Harm.OUTDATED, content.probe, "kiosk", content.use_probes).shown_as("content_failed").at(*EACH),
    *Row("damaged-files", Harm.MASKED, content.damaged_files).at(*EACH),
    *Row("slow-reader", Harm.NONE, content.slow_reader).at(GATEWAY),
    *Row("locked", Harm.BROKEN, member.locked, "unlock", member.seal_shop, silences=True).shown_as("locked").at(SITE),
    *Row("replaced", Harm.NONE, member.replaced).at(*EACH),
    *Row("revoked", Harm.NONE, member.revoked).at(GATEWAY, NEIGHBOUR),
    *Row("restored", Harm.DAMAGED, incident.restored, headline="^incident.*roll").shown_as("incident").at(NEIGHBOUR),
]

SAMPLE = ("wan-cut:site", "disk-hung:gateway", "disk-full:neighbour", "probe:neighbour")
