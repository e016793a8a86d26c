target: http://127.0.0.1:8080
workflows:
  shop:
    load: { vus: 1, duration: 10m }
    steps:
      - { name: list, get: /, tags: { kind: page }, check: [ { name: ok, expect: status == 200 } ] }
      - { name: pay, post: /pay, tags: { kind: api } }
thresholds:
  - failed.count{knid=api} < 1
  - { expect: failed < 1%, tags: { kind: [ page, apii ] } }
  - iterations{kind=api} > 0
