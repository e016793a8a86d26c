target: http://127.0.0.1:8080
vars: { password: secret }
defaults:
  net: { proxy: "http://me:${vars.password}@10.0.0.7:3128" }
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - get: /
