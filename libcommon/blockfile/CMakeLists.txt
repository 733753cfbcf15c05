tide_library(blockfile DEPS base labels object signal PACKAGES liblz4)
