target: http://127.0.0.1:8080
workflows:
  browse:
    load: { start_vus: 1, stages: [ { to: 100/s, over: 1m } ] }
    steps:
      - get: /
