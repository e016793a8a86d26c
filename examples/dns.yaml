# Questions to a DNS server, for a name that exists and for names that no cache knows.
workflows:
  lookups:
    load: { rate: 500/s, duration: 1m }
    steps:
      - name: known
        timeout: 2s
        dns: { url: "dns://127.0.0.1:53", name: shop.test }
        check: [ 'json("$.answers[0].type") == "A"' ]
      - name: unknown
        timeout: 2s
        dns: { url: "dns://127.0.0.1:53", name: "${uuid()}.test" }
        check: [ status == 3 ]
thresholds: [ latency.p99 < 20ms, failed < 0.1% ]
