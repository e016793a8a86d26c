target: http://127.0.0.1:8080
defaults: { http: { version: 2 } }
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - get: /
