base: &base { vus: 1 }
workflows:
  browse:
    load: { <<: *base, duration: 1s }
    steps: [ { get: http://h/ } ]
