# Producers with keys, and a consumer that reads all partitions.
workflows:
  shop:
    load: { vus: 20, duration: 1m }
    steps:
      - name: order
        kafka: { url: "kafka://127.0.0.1:9092", publish: orders, create: true, key: "${vu.id}", json: { total: 9.90 } }
      - pause: 100ms
  audit:
    load: { vus: 1, duration: 1m }
    steps:
      - name: read
        kafka: { url: "kafka://127.0.0.1:9092", subscribe: orders, create: true, receive: 100, wait: 500ms }
thresholds: [ message_latency.p95 < 100ms, messages_lost == 0 ]
