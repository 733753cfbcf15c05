tide_library(tracemodel DEPS base codec labels predicate signal tenant)
