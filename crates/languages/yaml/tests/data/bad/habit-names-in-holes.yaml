target: http://127.0.0.1:8080
vars: { shop: abc }
workflows:
  login:
    load: once
    steps: [ { post: /login, capture: { ticket: { json: "$.ticket" } } } ]
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - get: /${shop}
      - get: /${ticket}
      - get: /${uuid}/${now()}
      - get: /${now()}/${__VU}
      - get: /${__VU}
