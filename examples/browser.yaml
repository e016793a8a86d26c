# Browsers log in to Django's admin, beside HTTP load. Run `hyperscale browser setup` first.
target: http://127.0.0.1:8000
workflows:
  people:
    load: { vus: 2, duration: 1m }
    steps:
      - name: log in
        timeout: 30s
        browser:
          open: /admin/
          do:
            - fill: { "#id_username": ann, "#id_password": secret }
            - click: "[type=submit]"
            - expect: { "#user-tools": ann }
        check: [ 'json("$.title").startsWith("Site administration")' ]
      - pause: 2s
  crowd:
    load: { vus: 20, duration: 1m }
    steps:
      - get: /admin/login/
      - pause: 500ms
thresholds: [ browser_web_vital_lcp.p95 < 2.5s, failed < 1% ]
