target: http://127.0.0.1:8080
metrics: { sold: { kind: counter } }
workflows:
  shop:
    load: { vus: 1, duration: 10m }
    steps:
      - group: { name: cart, steps: [ { name: add, get: /, tags: { kind: api } } ] }
      - { name: feed, get: /feed, events: { count: 1 } }
      - record: { sold: 1 }
      - fail: sold out
thresholds:
  - sold{kind=api} < 5
  - event_gap.max{step=shop/cart/add} < 1s
  - group_duration.max{group=crat} < 1s
  - iteration_failures{reason=sold uot} == 0
  - loops_at_max{loop=poll} == 0
