# The other protocols that the demo server speaks.
env: { SERVER: {} }

workflows:
  grpc:
    load: { vus: 10, duration: 3s }
    steps:
      - grpc:
          url: http://${env.SERVER}
          call: shop.Store/Echo
          proto: ../../examples/echo.proto
          message: { id: "${vu.id}", name: item }
        check: status == 0
  websocket:
    load: { vus: 10, duration: 3s }
    each_vu:
      setup: [ websocket: { connect: "ws://${env.SERVER}/chat" } ]
    steps:
      - websocket: { send: hello, expect: hello }

thresholds: [ failed < 1% ]
