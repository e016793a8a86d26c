# Orders, and a queue group whose members divide them.
workflows:
  shop:
    load: { vus: 20, duration: 1m }
    steps:
      - name: order
        nats: { url: "nats://127.0.0.1:4222", publish: orders.new, json: { customer: "${vu.id}" } }
      - pause: 100ms
  warehouse:
    load: { vus: 4, duration: 1m }
    steps:
      - name: take
        nats: { url: "nats://127.0.0.1:4222", subscribe: orders.*, group: pickers, receive: 10, wait: 500ms }
thresholds: [ message_latency.p95 < 50ms, failed < 1% ]
