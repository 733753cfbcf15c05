tide_library(traceql DEPS base signal tracemodel)
