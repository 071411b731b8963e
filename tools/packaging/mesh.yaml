# Settings of this server. Uncomment a line and its heading to change a default.
# 'meshd --check' validates this file, 'systemctl reload holdfast' applies it, and 'man meshd' lists every setting.

#mesh:
#  listen: 0.0.0.0:7374          # links of other servers; open it between sites and the centre
#  seeds: []                     # servers elsewhere, besides those of the ticket: [centre.example:7374]
#  compression: true             # on links to other sites

#discovery:
#  enabled: true                 # finds the neighbours by multicast, UDP 7375
#  interfaces: []                # all that are up

#http:
#  listen: 127.0.0.1:7373        # apps of this host; for tills on other hosts 0.0.0.0:7373, and one of the next two
#  plaintext: false
#  tls: {certificate: /etc/mesh/site.crt, key: /etc/mesh/site.key}

#content:
#  rate: 0                       # KiB/s from other sites; 0 is unlimited
#  hours: 22:00-06:00            # when to download; default: at any time

#log:
#  level: info
#  parts: []                     # levels of parts: [links=debug, content=warning]

#metrics:
#  listen: none                  # 0.0.0.0:7376 lets Prometheus read /metrics without a token
