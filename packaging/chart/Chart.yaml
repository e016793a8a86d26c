apiVersion: v2
name: hyperscale
description: A cluster for distributed load tests, with gates, managers, and workers
type: application
version: 0.4.0
appVersion: 0.4.0
# The pod of `helm test` has a sidecar container.
kubeVersion: ">=1.29.0-0"
keywords: [load-testing, performance]
annotations:
  artifacthub.io/license: Apache-2.0
