tide_library(export DEPS base proto formats promql command PACKAGES jansson)
