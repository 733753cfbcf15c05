tide_library(logblock DEPS base blockfile logchunk)
