tide_library(tracemodel DEPS base codec labels signal tenant)
