target: http://127.0.0.1:8080
workflows:
  browse:
    after: [ logni ]
    load: { vus: 1, duration: 10s }
    steps:
      - get: /
