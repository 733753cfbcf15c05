tide_library(pushhead DEPS base signal ingester)
