tide_library(tracing DEPS base codec labels PACKAGES libcurl)
