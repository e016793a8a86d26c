# What must hold of an answer, and what later steps take from it.
target: http://127.0.0.1:8080
workflows:
  order:
    load: { vus: 10, iterations: 20 }
    on_error: end-iteration
    steps:
      - name: list
        get: /products
        check:
          - status == 200
          - header("content-type").startsWith("application/json")
          - { name: has items, expect: 'json("$.items").size() > 0' }
          - { name: fast, expect: latency < 200ms, warn: true }     # counts without failing
          - size < 1MiB
        capture:
          id: { json: "$.items[*].id", index: random }
          etag: { header: etag, default: "" }
      - name: order
        post: /orders
        headers: { if-match: "${etag}", idempotency-key: "${uuid()}" }
        json: { product: "${id}", quantity: "${random_int(1, 3)}" }
        check: [ status in 200..201 ]
        capture: { order: { regex: "\"order\": *\"([^\"]+)\"" }, state: { json: "$.state" } }
        retry: { times: 2, on: [ timeout, connect, 503 ], backoff: 200ms }
      - while:
          condition: state != "done"
          max: 10
          on_max: fail                                               # an order that never finishes is a failure
          steps:
            - pause: 500ms
            - { name: wait, get: "/orders/${order}", capture: { state: { json: "$.state" } } }
