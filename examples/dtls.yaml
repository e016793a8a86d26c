# Datagrams in a session of DTLS for each VU. Name your CA in `tls.ca` instead of `insecure`.
defaults: { tls: { insecure: true } }
workflows:
  sensors:
    load: { vus: 100, duration: 1m }
    steps:
      - name: reading
        timeout: 5s
        udp: { to: "dtls://127.0.0.1:5684", send: "sensor ${vu.id}: 21.5", reply: true }
      - pause: 100ms
thresholds: [ failed < 0.1% ]
