target: http://127.0.0.1:8080
workflows:
  browse:
    load: { vus: 50, rate: 10/s, duration: 1m }
    steps:
      - get: /
