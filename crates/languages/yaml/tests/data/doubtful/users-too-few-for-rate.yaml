target: http://127.0.0.1:8080
workflows:
  browse:
    load: { rate: 100/s, duration: 1m, max_vus: 50 }
    steps:
      - get: /
