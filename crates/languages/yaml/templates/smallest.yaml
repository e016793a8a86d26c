# yaml-language-server: $schema=hyperscale.schema.json
# Fifty users ask for one page for thirty seconds.
# Run it: hyperscale run FILE. Try it without a site of your own: hyperscale target
target: http://127.0.0.1:8080

workflows:
  front:
    load: { vus: 50, duration: 30s }
    steps:
      - { get: / }
