config:
  target: http://127.0.0.1:8080
  phases:
    - duration: 60
      arrivalRate: 20
scenarios:
  - flow:
    - get:
        url: "/"
