tide_library(inspect DEPS base codec block source logblock traceblock)
