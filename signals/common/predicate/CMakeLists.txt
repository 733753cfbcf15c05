tide_library(predicate DEPS base)
