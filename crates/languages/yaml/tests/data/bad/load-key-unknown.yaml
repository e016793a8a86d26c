target: http://127.0.0.1:8080
workflows:
  browse:
    load: 
      executor: ramping-arrival-rate
      stagse: [ { to: 100/s, over: 1m } ]
    steps:
      - get: /
