# An example for /etc/meshbridge/bridge.yaml. File names are relative to that directory.
# The manual's page Reference/Bridge.md lists every setting.
name: centre
mesh:
  url: [http://127.0.0.1:7373]   # If the server has TLS, use https and add "ca_file: tls.crt".
  token_file: bridge.token
metrics: 127.0.0.1:7375

sinks:
  orders:
    type: postgres
    url: postgresql://meshbridge@127.0.0.1/sales
    password_file: postgres.password
    namespaces: [orders]

sources:
  prices:
    type: nats
    url: nats://127.0.0.1:4222
    stream: PRICES
    subject: prices.>
    namespace: prices
    key: "{topic.2+}"
