tide_library(spanmetrics DEPS base labels signal model tracemodel)
