target: http://127.0.0.1:8080
data: { users: { values: [ { email: a@example.org } ] } }
workflows:
  browse:
    load: { rate: 5/s, duration: 1s, preAllocatedVUs: 5 }
    steps:
      - get: /
