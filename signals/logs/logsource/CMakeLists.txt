tide_library(logsource DEPS base blockfile logblock logchunk logmodel signal)
