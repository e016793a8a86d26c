target: http://127.0.0.1:8080
workflows:
  browse:
    load: { vus: 1, duration: 10m }
    steps:
      - { name: list, get: / }
thresholds:
  - { expect: latency.p95 < 1s, step: browse/lst }
