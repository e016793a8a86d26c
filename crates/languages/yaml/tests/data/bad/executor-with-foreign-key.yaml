target: http://127.0.0.1:8080
workflows:
  browse:
    load: { executor: constant-vus, vus: 5, rate: 10/s, duration: 1m }
    steps:
      - get: /
