tide_library(tenant DEPS base)
