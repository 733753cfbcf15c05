tide_library(template DEPS base codec labels PACKAGES libcrypto)
