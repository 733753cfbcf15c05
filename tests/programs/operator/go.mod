// The source of the Prometheus Operator, for its resource definitions and its tests.
module tidemark/tests/operator

go 1.27.0

require (
	github.com/prometheus-operator/prometheus-operator v0.93.0
	github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring v0.93.0
	github.com/prometheus-operator/prometheus-operator/pkg/client v0.93.0
)
