tide_library(traceql DEPS base labels signal tracemodel)
