target: http://127.0.0.1:8080
workflows:
  shop:
    load: { vus: 1, duration: 10m }
    steps:
      - { name: list, get: /, tags: { kind: page }, check: [ { name: ok, expect: status == 200 } ] }
      - { name: pay, post: /pay, tags: { kind: api } }
thresholds:
  - failed{step=shop/list, kind=api} < 1%
  - { expect: failed < 1%, step: "!shop/*" }
  - { expect: requests == 0, status: [ 404, "!4*" ] }
  - checks{step=shop/pay} > 99%
