target: http://127.0.0.1:8080
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - loop: 3
        steps: [ { get: / } ]
      - repeat: 3
        steps: [ { get: / } ]
      - for: 5
        do: [ { get: / } ]
      - if: vu.id == 1
        then: [ { get: / } ]
      - get: /
        if: vu.id == 1
      - if: vu.id == 1
        get: /
