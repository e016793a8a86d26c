target: http://127.0.0.1:8080
metrics: { cart_value: { kind: distribution, unit: EUR } }
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - record: { cart_valeu: 12 }
