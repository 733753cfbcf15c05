tide_library(template DEPS base labels model)
