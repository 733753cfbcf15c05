tide_library(command DEPS base http PACKAGES jansson)
