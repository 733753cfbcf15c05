tide_library(tracechunk DEPS base blockfile codec signal tracemodel)
