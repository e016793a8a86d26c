target: http://127.0.0.1:8080
workflows:
  browse:
    load: { start_rate: 0/s, stages: [ { hold: 1m } ] }
    steps:
      - get: /
