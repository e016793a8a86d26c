# yaml-language-server: $schema=hyperscale.schema.json
# What must hold decides the exit code: 0 if all does, 99 if something is broken.
target: http://127.0.0.1:8080

workflows:
  shop:
    load: { vus: 50, duration: 2m }
    steps:
      - name: list
        get: /products
        check: [ status == 200, latency < 1s ]
      - { name: cart, post: /cart, json: { id: 1 } }
      - pause: 1s

thresholds:
  - latency.p95 < 300ms
  - failed < 1%
  - checks > 99%
  # Of one step:
  - { expect: latency.p99 < 1s, step: shop/cart }
  # Stops the test early, but not in its first half minute, and only if it lasts:
  - { expect: failed < 20%, abort: true, after: 30s, for: 10s }
