target: http://127.0.0.1:8080
vars: { api_token: abcdef }
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - { get: "/${vars.api_token}" }
