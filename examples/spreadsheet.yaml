# Rows from a file as a spreadsheet saves it: with a title, an empty row, and semicolons.
# Start the example shop with `hyperscale target`.
target: http://127.0.0.1:8080
data:
  users: { csv: spreadsheet.csv }
workflows:
  customer:
    load: { vus: 1, iterations: 2 }
    steps:
      - post: /shop/login
        json: { user: "${users.name}", password: "${users.password}" }
