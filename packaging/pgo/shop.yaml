# Visits to the demo shop, with checks and captures.
target: ${env.TARGET}
env: { TARGET: {} }
defaults: { tls: { insecure: true } }

workflows:
  rate:
    load: { rate: 300/s, duration: 4s }
    steps: [ use: visit, pause: 100ms..600ms ]
  saturated:
    load: { vus: 10, duration: 2s }
    steps: [ use: visit, get: /bytes/20000 ]

blocks:
  visit:
    - post: /shop/login
      json: { user: "user-${vu.id}", password: demo }
      check: status == 200
      capture: { token: { json: $.token } }
    - get: /shop/products
      auth: { bearer: "${token}" }
      check: json("$.items").size() > 0
      capture: { product: { json: "$.items[*].id", index: random } }
    - post: /shop/orders
      auth: { bearer: "${token}" }
      json: { product: "${product}", quantity: "${random_int(1, 3)}" }
      check: status == 201

thresholds: [ checks > 99% ]
