tide_library(tracing DEPS base codec labels http)
