target: http://127.0.0.1:8080
data: { users: { values: [ { e-mail: a } ] } }
workflows:
  browse:
    load: once
    steps:
      - { name: "as ${users}", get: / }
      - get: /${users.e-mail}
