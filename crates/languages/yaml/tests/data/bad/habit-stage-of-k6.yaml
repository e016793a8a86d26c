target: http://127.0.0.1:8080
data: { users: { values: [ { email: a@example.org } ] } }
workflows:
  browse:
    load: { stages: [ { duration: 30s, target: 20 } ] }
    steps:
      - get: /
