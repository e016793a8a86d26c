# Uploads, downloads, and deletes a file. For TLS, write ftpes:// or ftps://.
secrets: { PASSWORD: { env: FTP_PASSWORD } }
workflows:
  files:
    load: { vus: 5, duration: 1m }
    steps:
      - name: upload
        ftp: { url: "ftp://127.0.0.1:21", user: tester, password: "${secrets.PASSWORD}", put: "load-${vu.id}.bin", size: 100KB }
      - name: download
        ftp: { url: "ftp://127.0.0.1:21", user: tester, password: "${secrets.PASSWORD}", get: "load-${vu.id}.bin" }
      - name: delete
        ftp: { url: "ftp://127.0.0.1:21", user: tester, password: "${secrets.PASSWORD}", delete: "load-${vu.id}.bin" }
      - pause: 100ms
thresholds: [ latency.p95 < 1s, failed < 1% ]
