tide_library(signal DEPS base proto labels tenant)
