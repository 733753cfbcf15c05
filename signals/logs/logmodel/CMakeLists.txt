tide_library(logmodel DEPS base labels predicate signal)
