target: http://127.0.0.1:8080
data: { users: { values: [ { email: a@example.org } ] } }
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - { post: /, json: { mail: "{{users.email}}", "x": [ "$5" ] } }
