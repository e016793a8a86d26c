target: http://127.0.0.1:8080
workflows:
  browse:
    load: { stages: [ { to: 100 }, { hold: 1m } ] }
    steps:
      - get: /
