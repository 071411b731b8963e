# An example for Alertmanager, to go with alerts.yaml. Put in your own receiver.
route:
  receiver: administrator
  # Each site gets one message, which lists its issues.
  group_by: [site]
  group_wait: 30s
  group_interval: 5m
  repeat_interval: 12h
receivers:
  - name: administrator
    webhook_configs:
      - url: https://hooks.example/holdfast
        send_resolved: true
inhibit_rules:
  # The other alerts of an offline site follow from the outage, or are out of date. A locked server may be its cause.
  - source_matchers: [alertname = HoldfastSiteDark]
    target_matchers: [alertname != HoldfastSiteDark, code != locked]
    equal: [site]
  - source_matchers: [alertname = HoldfastSiteFailing]
    target_matchers: [alertname = HoldfastSiteTrouble]
    equal: [site, code]
