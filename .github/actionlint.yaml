# GitHub hosts these runners, but they are newer than the list of actionlint.
self-hosted-runner:
  labels: [ xcode-27 ]
