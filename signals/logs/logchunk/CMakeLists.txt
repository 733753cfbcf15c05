tide_library(logchunk DEPS base labels signal logmodel PACKAGES libzstd)
