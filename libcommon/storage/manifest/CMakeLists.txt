tide_library(manifest DEPS base proto signal object cluster)
