target: http://127.0.0.1:8080
workflows:
  login:
    load: once
    steps:
      - { post: /login, capture: { token: { json: "$.token" } } }
    publish: [ token ]
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - { get: /, headers: { authorization: "Bearer ${login.token}" } }
