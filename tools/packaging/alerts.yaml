# Alerts for Prometheus: rule_files: [/usr/share/holdfast/alerts.yaml]
# Scrape only the central servers. The rules with a site label cover every site, also behind NAT; the others cover the scraped servers.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastServerDown
        expr: up{job="holdfast"} == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} does not answer"}
      - alert: HoldfastSiteDark
        expr: max by (site) (mesh_site_servers_alive) == 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "No server of {{ $labels.site }} is reachable (meshctl sites {{ $labels.site }})"}
      - alert: HoldfastServerGone
        expr: max by (site) (mesh_site_servers_alive) < max by (site) (mesh_site_servers) and max by (site) (mesh_site_servers_alive) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A server of {{ $labels.site }} is unreachable (meshctl sites {{ $labels.site }})"}
      - alert: HoldfastSiteBehind
        expr: min by (site) (mesh_site_behind_records) > 1000
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.site }} lacks {{ $value }} records (meshctl sites {{ $labels.site }})"}
      # These issues stop tills now. The manual's page "Issues and states" explains each code.
      - alert: HoldfastSiteFailing
        expr: >-
          max by (site, code) (mesh_site_issues{code=~"disk_full|disk_stalled|disk_read_only|no_descriptors|locked|certificate_expired|url_failing|requests_refused|requests_slow|stock_stranded"})
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.site }}: {{ $labels.code }} (meshctl sites {{ $labels.site }})"}
      - alert: HoldfastSiteTrouble
        expr: max by (site, code) (mesh_site_issues{code!="away"})
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.site }}: {{ $labels.code }} (meshctl sites {{ $labels.site }})"}
      - alert: HoldfastCertificateExpiry
        expr: min by (site) (mesh_site_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "A TLS certificate of {{ $labels.site }} expires within 30 days (meshctl sites {{ $labels.site }})"}
      - alert: HoldfastBackupOverdue
        expr: mesh_check_ok{check="backup"} == 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "The last backup of {{ $labels.instance }} is older than backup.max.age (meshctl status)"}
      - alert: HoldfastVersionsDiffer
        expr: max by (site) (mesh_site_versions) > 1
        for: 1d
        labels: {severity: warning}
        annotations: {summary: "The servers of {{ $labels.site }} run different versions"}
      - alert: HoldfastNotReady
        expr: mesh_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} is not ready (curl http://{{ $labels.instance }}/readyz)"}
      - alert: HoldfastTrouble
        expr: mesh_trouble == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }}: {{ $labels.code }} (meshctl status)"}
      - alert: HoldfastOutOfStep
        expr: mesh_sync_age_seconds > 600
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has not been in step with a linked server for {{ $value | humanizeDuration }} (meshctl peers)"}
      - alert: HoldfastClock
        expr: abs(mesh_clock_offset_seconds) > 120
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The clock of {{ $labels.instance }} differs from its peers' by {{ $value | humanizeDuration }}"}
      - alert: HoldfastDisk
        expr: mesh_disk_free_bytes / mesh_disk_bytes < 0.1
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.instance }} is nearly full"}
      - alert: HoldfastErrors
        expr: rate(mesh_http_requests_total{class="5xx"}[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} fails {{ $value }} requests a second"}
      - alert: HoldfastSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(mesh_http_request_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The 99th percentile of request time at {{ $labels.instance }} is {{ $value }} s"}
