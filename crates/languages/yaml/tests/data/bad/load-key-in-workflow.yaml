target: http://127.0.0.1:8080
workflows:
  browse:
    vus: 50
    duration: 30s
    steps: [ { get: / } ]
