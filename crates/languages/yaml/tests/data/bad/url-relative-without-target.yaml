workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - get: /products
