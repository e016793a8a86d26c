# The test of `hyperscale demo`: customers log in, look at products, and order one.
# To run it yourself, start the shop with `hyperscale target`, then `hyperscale run` this file.
name: demo
target: http://127.0.0.1:8080

workflows:
  customer:
    load: { rate: 50/s, duration: 20s, max_vus: 500 }   # 50 new customers each second
    on_error: end-iteration
    steps:
      - name: log in
        post: /shop/login
        json: { user: "customer-${vu.id}", password: demo }
        check: status == 200
        capture: { token: { json: $.token } }

      - name: list products
        get: /shop/products
        auth: { bearer: "${token}" }
        check: { name: has products, expect: 'json("$.items").size() > 0' }
        capture: { product: { json: "$.items[*].id", index: random } }
      - pause: 200ms..600ms                             # think time

      - name: view product
        get: /shop/products/${product}
        auth: { bearer: "${token}" }
        check: { name: is the chosen product, expect: 'json("$.id") == product' }
        capture: { price: { json: $.cents } }
      - pause: 200ms..600ms

      - name: order
        post: /shop/orders
        auth: { bearer: "${token}" }
        json: { product: "${product}", quantity: 2 }
        check:
          - status == 201
          - { name: total is right, expect: 'json("$.cents") == 2 * price' }

thresholds:
  - failed < 1%
  - checks > 99%
  - latency.p95 < 1s
