workflows:
  chat:
    load: { vus: 1, duration: 10s }
    steps:
      - set: { id: 1 }
      - websocket: { connect: "ws://127.0.0.1:8080/${id}" }
      - websocket: { send: "hello {{name}}" }
      - websocket: { send: "subscription ($id: ID) { order(id: $id) }" }
