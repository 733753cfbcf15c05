apiVersion: v2
name: tidemark
description: A horizontally sharded time-series cluster that Prometheus writes to and PromQL reads from
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.25.0-0"
keywords: [prometheus, metrics, monitoring, opentelemetry, tsdb]
