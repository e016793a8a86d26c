# Each VU logs in once with an account of its own, and keeps it. Start the shop with `hyperscale target`.
target: http://127.0.0.1:8080
data:
  accounts: { csv: accounts.csv, pick: unique, per: vu }
workflows:
  customer:
    load: { vus: 5, iterations: 4 }
    each_vu:
      setup:
        - name: log in
          post: /shop/login
          json: { user: "${accounts.name}", password: "${accounts.password}" }
          capture: { token: { json: $.token } }
        - log: "VU ${vu.id} is ${accounts.name}"
    steps:
      - name: list products
        get: /shop/products
        auth: { bearer: "${token}" }
      - assert: token.startsWith(accounts.name + ".")
      - pause: 200ms
thresholds: [ failed < 1% ]
