tide_library(fragments DEPS base codec)
