tide_library(loadgen DEPS base model formats)
