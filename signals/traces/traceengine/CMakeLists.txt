tide_library(traceengine DEPS tracemodel tracechunk traceql promql scatter cluster proto)
