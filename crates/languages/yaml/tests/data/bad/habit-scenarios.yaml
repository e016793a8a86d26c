base_url: http://127.0.0.1:8080
scenarios:
  browse: { load: { users: 5, duration: 10s }, steps: [ { get: / } ] }
