tide_library(blockfile DEPS base codec labels object signal PACKAGES liblz4)
