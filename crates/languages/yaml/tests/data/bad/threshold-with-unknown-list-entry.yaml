target: http://127.0.0.1:8080
workflows:
  shop:
    load: { vus: 1, duration: 10m }
    steps:
      - { name: list, get: /, tags: { kind: page }, check: [ { name: ok, expect: status == 200 } ] }
      - { name: pay, post: /pay, tags: { kind: api } }
thresholds:
  - { expect: failed < 1%, step: [ shop/list, shop/pya ] }
  - { expect: checks > 99%, check: [ ok, okk ] }
  - { expect: failed < 1%, datacenter: [ eu, uss ] }
  - { expect: requests == 0, status: [ 404, 50 ] }
run: { datacenters: [ eu, us ] }
