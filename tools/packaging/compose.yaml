# SPDX-License-Identifier: Apache-2.0
# A central server and a site server. Copy this file to an empty folder and follow Sources/Documentation/Deploy/Containers.md.
x-server: &server
  image: localhost/holdfast
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  environment:
    MESH_JOIN_TICKET: /run/secrets/ticket
    MESH_HTTP_LISTEN: 0.0.0.0:7373
    # The ports below are published on the host's loopback only. Use TLS before you publish them further.
    MESH_HTTP_PLAINTEXT: "true"

services:
  centre:
    <<: *server
    ports: ["127.0.0.1:7373:7373", "127.0.0.1:17373:17373"]
    volumes: ["centre:/var/lib/mesh"]
    secrets: [{source: centre, target: ticket}]

  till-1:
    <<: *server
    ports: ["127.0.0.1:7383:7373", "127.0.0.1:17383:17373"]
    volumes: ["till-1:/var/lib/mesh"]
    secrets: [{source: till-1, target: ticket}]

  # meshctl with the mesh's keys and the centre's admin socket: docker compose run --rm admin peers
  admin:
    image: localhost/holdfast
    profiles: [admin]
    entrypoint: [meshctl]
    user: "0:0"
    working_dir: /secrets
    volumes: ["centre:/var/lib/mesh", "./secrets:/secrets"]

volumes:
  centre:
  till-1:

secrets:
  centre: {file: ./secrets/centre.ticket}
  till-1: {file: ./secrets/till-1.ticket}
