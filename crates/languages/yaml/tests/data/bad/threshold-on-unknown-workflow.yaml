target: http://127.0.0.1:8080
workflows:
  browse:
    load: { vus: 1, duration: 10m }
    steps:
      - { name: list, get: / }
thresholds:
  - { expect: failed < 1%, workflow: [ browse, login ] }
