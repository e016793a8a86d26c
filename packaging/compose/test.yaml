# A first test for the cluster of compose.yaml. The workers resolve `target` to the service of that name.
target: http://target:8080
workflows:
  home:
    load: { rate: 30/s, duration: 5s }
    steps:
      - get: /
        check: status == 200
thresholds:
  - failed < 1%
