target: http://127.0.0.1:8080
defaults: { timeout: 10 }
workflows:
  browse:
    load: { vus: ten, duration: 30s }
    steps:
      - { name: list, get: /products, check: [ staus == 200 ] }
      - { name: view, get: "/products/${product.id}" }
      - pausse: 1s
thresholds:
  - latency.p95 < 300
