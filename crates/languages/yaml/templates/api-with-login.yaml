# yaml-language-server: $schema=hyperscale.schema.json
# One login for the whole test; its token goes to all users. Each of them keeps what it was given.
# Run it: API_PASSWORD=… hyperscale run FILE
target: ${env.TARGET}
env: { TARGET: { default: "http://127.0.0.1:8080" } }

# Masked in every output; the value comes from the environment of whoever submits the test.
secrets: { PASSWORD: { env: API_PASSWORD } }

defaults:
  timeout: 5s
  headers: { accept: application/json }

workflows:
  login:
    load: once
    steps:
      - name: token
        post: /login
        json: { user: load-test, password: "${secrets.PASSWORD}" }
        check: [ status == 200 ]
        capture: { token: { json: "$.token" } }
    publish: [ token ]

  orders:
    after: [ login ]
    load: { vus: 20, duration: 1m }
    steps:
      - { name: list, get: /orders, auth: { bearer: "${login.token}" } }
      - pause: 1s..3s
      - name: order
        post: /orders
        auth: { bearer: "${login.token}" }
        headers: { idempotency-key: "${uuid()}" }
        json: { product: "${random_int(1, 100)}", quantity: 1 }
        check: [ status in 200..299 ]
        capture: { order: { json: "$.id" } }
      - { name: read, get: "/orders/${order}", auth: { bearer: "${login.token}" } }

thresholds:
  - latency.p95 < 500ms
  - failed < 1%
