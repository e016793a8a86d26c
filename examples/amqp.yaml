# A work queue. Its consumers run longer than its producers, so each message must have arrived at the end.
workflows:
  shop:
    load: { vus: 20, duration: 1m }
    steps:
      - name: order
        amqp: { url: "amqp://127.0.0.1:5672", publish: orders, create: true, send: "order ${vu.id}", receivers: 1 }
      - pause: 100ms
  warehouse:
    load: { vus: 4, duration: 65s }
    steps:
      - name: take
        amqp: { url: "amqp://127.0.0.1:5672", subscribe: orders, create: true, receive: 10, wait: 500ms }
thresholds: [ message_latency.p95 < 100ms, messages_lost == 0 ]
