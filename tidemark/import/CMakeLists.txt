tide_library(import DEPS base proto codec tenant relabel object formats block promql source compact backup command PACKAGES jansson)
