# A transaction over three steps, and a query for what it wrote.
workflows:
  orders:
    load: { vus: 20, duration: 1m }
    on_error: end-iteration
    each_vu:
      setup:
        - name: connect
          sql: { url: &db "postgres://shop:secret@127.0.0.1:5432/shop", query: SELECT 1 }
    steps:
      - sql: { url: *db, query: BEGIN }
      - name: order
        sql:
          url: *db
          query: INSERT INTO orders (customer, note) VALUES ($1, $2) RETURNING id
          params: [ "${vu.id}", "it's order ${vu.iteration}" ]
        capture: { order: { json: "$.rows[0].id" } }
      - sql: { url: *db, query: COMMIT }
      - name: read
        sql: { url: *db, query: "SELECT customer FROM orders WHERE id = $1", params: [ "${order}" ] }
        check: [ 'json("$.count") == 1', 'json("$.rows[0].customer") == vu.id' ]
thresholds: [ latency.p95 < 50ms, failed < 1% ]
