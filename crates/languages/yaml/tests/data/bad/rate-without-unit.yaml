target: http://127.0.0.1:8080
workflows:
  browse:
    load: { rate: 500, duration: 1m }
    steps:
      - get: /
