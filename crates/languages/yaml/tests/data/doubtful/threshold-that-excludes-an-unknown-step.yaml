target: http://127.0.0.1:8080
workflows:
  shop:
    load: { vus: 1, duration: 10m }
    steps:
      - { name: list, get: /, tags: { kind: page }, check: [ { name: ok, expect: status == 200 } ] }
      - { name: pay, post: /pay, tags: { kind: api } }
thresholds:
  - { expect: failed < 1%, step: "!shop/pya" }
