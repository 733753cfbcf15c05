tide_library(chunk DEPS model)
