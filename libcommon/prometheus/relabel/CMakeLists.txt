tide_library(relabel DEPS base labels PACKAGES libcrypto)
