# Uploads and downloads a file. Run it with SSH_KEY="$(cat ~/.ssh/id_ed25519)".
# For a real server, replace `any` by the fingerprint that `hyperscale ping scp://HOST` shows.
secrets: { KEY: { env: SSH_KEY } }
workflows:
  files:
    load: { vus: 5, duration: 1m }
    steps:
      - name: upload
        scp: { url: "scp://tester@127.0.0.1:22", key: "${secrets.KEY}", host_key: any, put: "load-${vu.id}.bin", size: 100KB }
      - name: download
        scp: { url: "scp://tester@127.0.0.1:22", key: "${secrets.KEY}", host_key: any, get: "load-${vu.id}.bin" }
      - pause: 100ms
thresholds: [ latency.p95 < 1s, failed < 1% ]
