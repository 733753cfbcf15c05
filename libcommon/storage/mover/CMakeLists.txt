tide_library(mover DEPS base signal object)
