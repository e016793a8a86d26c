# yaml-language-server: $schema=hyperscale.schema.json
# Starts by the clock, whatever the target does, as visitors come: first more and more, then steady.
# A start that finds no free user is dropped and counted; the last threshold says whether any was.
target: http://127.0.0.1:8080
defaults: { timeout: 2s }

workflows:
  visits:
    load:
      start_rate: 10/s
      stages:
        - { to: 200/s, over: 1m }
        - { hold: 3m }
        - { to: 0/s, over: 30s }
      max_vus: 400
    steps:
      - { name: search, get: /search, query: { q: "${pick([\"shoes\", \"socks\", \"hats\"])}" } }

thresholds:
  - latency.p99 < 800ms
  - failed < 0.5%
  - dropped == 0
