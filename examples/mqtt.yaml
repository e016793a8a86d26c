# Each VU is a device that reports, and hears its own report.
workflows:
  devices:
    load: { vus: 50, duration: 1m }
    steps:
      - name: report
        mqtt:
          url: mqtt://127.0.0.1:1883
          subscribe: devices/${vu.id}
          publish: devices/${vu.id}
          json: { device: "${vu.id}", celsius: 21.5 }
        check: [ 'json("$.device") == vu.id' ]
      - pause: 100ms
thresholds: [ message_latency.p95 < 50ms, messages_lost == 0, messages_duplicated == 0 ]
