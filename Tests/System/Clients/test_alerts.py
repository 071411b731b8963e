# SPDX-License-Identifier: Apache-2.0
"""The packaged alert rules and routing, in Debian's Prometheus and Alertmanager. Only the centre is scraped."""

import json
import re
import signal
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from harness import TOP, eventually, free_port, request

PACKAGING = TOP / "tools/packaging"


@pytest.fixture
def webhook():
    """Its URL, and the alerts that it has received as (status, name, summary)."""
    received = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            for alert in json.loads(self.rfile.read(int(self.headers["Content-Length"])))["alerts"]:
                received.append((alert["status"], alert["labels"]["alertname"], alert["annotations"]["summary"]))
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/", received
        server.shutdown()


def start_monitoring(sandbox, target, url):
    """Run the packaged files with shorter waits and our webhook, and return the port of Alertmanager."""
    port = free_port()
    for name in ("alerts.yaml", "alertmanager.yaml"):
        text = re.sub(r"\b(for|group_wait|group_interval): \w+", r"\1: 1s", (PACKAGING / name).read_text())
        (sandbox.path / name).write_text(re.sub(r"\burl: \S+", f"url: {url}", text))
    manual = (TOP / "Sources/Documentation/Operations/Health.md").read_text()
    settings = re.search(r"```yaml\n(.*?)```", manual, re.DOTALL)[1].replace("/usr/share/holdfast/", "")
    ports = iter((target, port))
    settings = re.sub(r"targets: \[.*\]", lambda _: f"targets: ['127.0.0.1:{next(ports)}']", settings)
    (sandbox.path / "prometheus.yaml").write_text(settings + "global: {scrape_interval: 2s, evaluation_interval: 1s}")
    sandbox.spawn(
        "/usr/bin/prometheus-alertmanager",
        f"--config.file={sandbox.path}/alertmanager.yaml",
        f"--storage.path={sandbox.path}/silences",
        f"--web.listen-address=127.0.0.1:{port}",
        "--cluster.listen-address=",
        log=sandbox.path / "alertmanager.log",
    )
    sandbox.spawn(
        "/usr/bin/prometheus",
        f"--config.file={sandbox.path}/prometheus.yaml",
        f"--storage.tsdb.path={sandbox.path}/series",
        f"--web.listen-address=127.0.0.1:{free_port()}",
        "--rules.alert.resend-delay=1s",
        log=sandbox.path / "prometheus.log",
    )
    return port


def test_a_shops_issue_and_its_outage_reach_the_webhook_by_name(sandbox, mesh, webhook):
    url, received = webhook
    metrics = free_port()
    manager = start_monitoring(sandbox, metrics, url)
    centre = mesh.join("centre")
    centre.start(f"--metrics-listen=127.0.0.1:{metrics}")
    york, leeds = mesh.join("a", "york"), mesh.join("b", "leeds")
    # The server speaks plain HTTP, so no till can use this URL.
    york.start(f"--mesh-seeds={centre.address}", f"--http-urls=https://127.0.0.1:{york.http_port}")
    leeds.start(f"--mesh-seeds={centre.address}")
    eventually(lambda: b'alive{site="leeds"} 1' in centre.http("GET", "/metrics").body, "the second shop")
    leeds.stop(signal.SIGKILL)
    for alert in (
        ("firing", "HoldfastSiteFailing", "york: url_failing (meshctl sites york)"),
        ("firing", "HoldfastSiteDark", "No server of leeds is reachable (meshctl sites leeds)"),
    ):
        eventually(lambda alert=alert: alert in received, alert[1])

    def states():
        alerts = request(manager, "GET", "/api/v2/alerts?filter=code=url_failing&filter=site=york").json()
        return {alert["labels"]["alertname"]: alert["status"]["state"] for alert in alerts}

    eventually(lambda: states() == {"HoldfastSiteFailing": "active", "HoldfastSiteTrouble": "suppressed"}, "one alert")
