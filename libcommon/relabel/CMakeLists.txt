tide_library(relabel DEPS base labels)
