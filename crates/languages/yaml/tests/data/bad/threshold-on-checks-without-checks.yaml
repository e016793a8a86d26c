target: http://127.0.0.1:8080
workflows:
  shop:
    load: { vus: 1, duration: 10m }
    steps: [ get: / ]
thresholds:
  - checks > 99%
