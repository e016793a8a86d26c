target: http://127.0.0.1:8080
data:
  users: { json: users.csv }
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - get: /
