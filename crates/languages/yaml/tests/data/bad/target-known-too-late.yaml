target: http://host-${vu.id}
workflows:
  browse:
    load: { vus: 1, duration: 10s }
    steps:
      - get: /
