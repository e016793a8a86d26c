target: http://127.0.0.1:8080
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - { name: list, get: / }
thresholds:
  - response_time.p95 < 1s
