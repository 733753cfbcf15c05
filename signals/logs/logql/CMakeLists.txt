tide_library(logql DEPS base labels signal template promql logmodel)
