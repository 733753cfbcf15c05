// Only the PromQL test scripts of this module are used. Nothing is built from it.
module tidemark/tests/promqltest

go 1.27.0

require github.com/prometheus/prometheus v0.317.0
