target: http://127.0.0.1:8080
workflows:
  browse: { load: { vus: 5, duration: 10s }, steps: [ { get: / } ] }
thresholds:
  http_req_duration: ["p(95)<500", "avg<200"]
  http_req_failed: [ { threshold: "rate<0.01", abortOnFail: true } ]
