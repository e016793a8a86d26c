env: { TARGET: {} }
target: ${env.TARGET}
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - get: /
