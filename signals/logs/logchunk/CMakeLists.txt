tide_library(logchunk DEPS base codec labels signal logmodel)
