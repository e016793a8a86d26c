target: http://127.0.0.1:8080
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - get: /
run: { datacenters: [ eu, us ], split: { eu: 70%, us: 20% } }
