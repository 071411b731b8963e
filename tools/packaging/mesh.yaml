# Settings of this server alone. They override the fleet file, so prefer that for all but commands, paths and passwords.
# To set one, uncomment its line and its heading.
# 'meshd --check' validates this file, 'systemctl reload holdfast' applies it, and 'man meshd' lists every setting.

#mesh:
#  listen: 0.0.0.0:7374          # Other servers connect here. Open it at the centre and within each site.
#  seeds: []                     # Addresses to dial besides those in the ticket, such as [centre.example:7374].
#  compression: true             # Compress traffic to other sites.

#discovery:
#  enabled: true                 # Find the site's other servers by multicast, on UDP 7375.
#  interfaces: []                # By default, every interface that is up.

#http:
#  listen: 127.0.0.1:7373        # 0.0.0.0:7373 serves other hosts and needs tls or plaintext. A ticket with TLS sets both listen and tls.
#  hosts: []                     # Names that clients use for this server, besides those in its certificate.
#  plaintext: false              # Without TLS, anyone on the network can read the tokens.
#  tls: {certificate: /etc/mesh/site.crt, key: /etc/mesh/site.key}

#content:
#  listen: auto                  # Browsers open published pages on the HTTP port plus 10000, apart from the console.
#  open: false                   # Serve published files without a token.
#  rate: 0                       # Limit downloads of releases from other sites, in KiB/s. 0 is unlimited.
#  hours: 22:00-06:00            # Download them only during these hours. By default, at any time.

#backup:
#  max.age: 50                   # Report an issue after this many hours without a backup. 0 is never.

#log:
#  level: info
#  parts: []                     # Levels for single components, such as [links=debug, content=warning].

#metrics:
#  listen: none                  # With 0.0.0.0:7376, Prometheus can read /metrics without a token.
