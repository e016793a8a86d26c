# yaml-language-server: $schema=hyperscale.schema.json
# Rows of data: each visit draws one. A file instead of rows: { csv: users.csv, pick: unique }
target: http://127.0.0.1:8080

data:
  users:
    values:
      - { name: ann, password: "one" }
      - { name: eve, password: "two" }
      - { name: joe, password: "three" }
    pick: random

workflows:
  visits:
    load: { vus: 10, duration: 1m }
    on_error: end-iteration
    steps:
      - name: login
        post: /login
        form: { user: "${users.name}", password: "${users.password}" }
        check: [ status in 200..299 ]
      - { name: profile, get: "/users/${users.name}" }
      - pause: 1s
