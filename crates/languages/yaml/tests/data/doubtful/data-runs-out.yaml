target: http://127.0.0.1:8080
data: { users: { csv: users.csv, pick: unique } }
workflows:
  browse:
    load: { rate: 10/s, duration: 1m }
    steps:
      - get: /${users.name}
