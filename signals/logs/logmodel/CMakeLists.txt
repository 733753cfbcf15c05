tide_library(logmodel DEPS base labels signal)
