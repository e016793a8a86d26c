target: http://127.0.0.1:8080
workflows:
  browse:
    load: { vus: 0, duration: 1m }
    steps:
      - get: /
