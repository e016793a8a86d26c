# A cluster on one machine, with your own binary in a stock image. See docs/clusters/compose.md.
#
#   export HYPERSCALE_BINARY=$(command -v hyperscale) HYPERSCALE_TOKEN=$(openssl rand -hex 24)
#   docker compose up --wait
#   hyperscale submit test.yaml --workers 2 --watch
name: hyperscale

# Unlike Debian's plain image, this one has CA certificates, and Python for the health check.
x-image: &image python:3.13-slim-trixie

x-binary: &binary
  type: bind
  source: ${HYPERSCALE_BINARY:?set it to the path of a hyperscale binary for Linux}
  target: /usr/local/bin/hyperscale
  read_only: true
  # Otherwise, a mistyped path would become an empty directory.
  bind: { create_host_path: false }

x-service: &service
  image: *image
  # Only its owner can read the join token, so all nodes need the same user.
  user: "65532:65532"
  init: true
  restart: unless-stopped

# `hyperscale ping` would also succeed on the status 503 of a node that is not ready.
x-readiness: &readiness
  test:
    - CMD
    - python3
    - -c
    - |
      import http.client, sys
      node = http.client.HTTPConnection("127.0.0.1:7781")
      node.request("GET", "/readyz")
      response = node.getresponse()
      sys.exit(0 if response.status == 200 else response.read().decode())
  interval: 5s
  timeout: 5s
  start_period: 30s

services:
  # New volumes belong to root. This service hands them to the nodes' user, and exits.
  permissions:
    image: *image
    command: chown 65532:65532 /data /join
    volumes:
      - data:/data
      - join:/join

  # This node runs no worker, so that no test runs beside the CA's key.
  first:
    <<: *service
    command: >-
      hyperscale serve --init --roles gate,manager --name first --advertise first:7700
      --data-dir /data --write-join-token /join/token --api 0.0.0.0:7780 --health 127.0.0.1:7781
    environment:
      # Docker's proxy publishes the API only on the host's loopback. To publish it to other
      # machines, replace this with --api-certs, or put a TLS proxy in front.
      HYPERSCALE_API_BEHIND_PROXY: "true"
      HYPERSCALE_TOKENS: admin:admin:${HYPERSCALE_TOKEN:?set it to a secret, such as the output of openssl rand -hex 24}
    ports:
      - 127.0.0.1:7780:7780
    volumes:
      - *binary
      - data:/data
      - join:/join
    healthcheck: *readiness
    depends_on:
      permissions: { condition: service_completed_successfully }

  # Each worker keeps its private key in its own container.
  worker:
    <<: *service
    command: >-
      hyperscale worker --join first:7700 --join-token-file /join/token
      --certs /tmp/certs --cores 1 --health 127.0.0.1:7781
    scale: 2
    volumes:
      - *binary
      - join:/join:ro
    healthcheck: *readiness
    # A worker takes up to a minute to hand over its load.
    stop_grace_period: 70s
    depends_on:
      first: { condition: service_healthy }

  # A server to practice on. Replace it with your own services.
  target:
    <<: *service
    command: hyperscale target --listen 0.0.0.0:8080
    volumes:
      - *binary

volumes:
  # The CA, the jobs, and their results. Never mount this volume in a worker.
  data:
  # Only the join token.
  join:
