target: http://127.0.0.1:8080
observe:
  database: mysql://monitor:${secrets.PASSWORD}@127.0.0.1/shop
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - get: /
