target: http://127.0.0.1:8080
workflows:
  first:
    after: [ third ]
    load: once
    steps: [ { get: / } ]
  second:
    after: [ first ]
    load: once
    steps: [ { get: / } ]
  third:
    after: { any: [ second ] }
    load: once
    steps: [ { get: / } ]
