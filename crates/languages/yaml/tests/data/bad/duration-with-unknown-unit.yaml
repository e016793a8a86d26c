target: http://127.0.0.1:8080
workflows:
  browse:
    load: { vus: 50, duration: 30sec }
    steps:
      - get: /
