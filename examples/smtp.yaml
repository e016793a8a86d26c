# Mail with an attachment. Use a server that delivers nothing to real people.
workflows:
  orders:
    load: { vus: 10, duration: 1m }
    steps:
      - name: confirmation
        smtp:
          url: smtp://127.0.0.1:25
          from: Shop <shop@example.com>
          to: "customer${vu.id}@example.com"
          subject: "Order ${vu.iteration}"
          text: Thank you for your order.
          attachments: [ products.json ]
      - pause: 100ms
thresholds: [ latency.p95 < 500ms, failed < 1% ]
