tide_library(tracemodel DEPS base labels signal tenant)
