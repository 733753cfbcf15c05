tide_library(labels DEPS base codec)
