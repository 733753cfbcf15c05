tide_library(scatter DEPS base proto signal shardrpc tenant)
