target: http://127.0.0.1:8080
workflows:
  browse:
    load: once
    steps:
      - post: /people
        json: { name: Doe, Jane, price: 1,5, note: null, old: ~ }
      - post: /colors
        json:
          color: #fff
