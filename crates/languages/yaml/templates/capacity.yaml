# yaml-language-server: $schema=hyperscale.schema.json
# Find the highest rate at which the thresholds hold: hyperscale capacity FILE --max-rate 1000/s
# The search starts at the rate below, and replaces the load.
target: http://127.0.0.1:8080

workflows:
  visitors:
    load: { rate: 20/s, duration: 30s }
    steps:
      - get: /

thresholds:
  - latency.p95 < 300ms
  - failed < 1%
