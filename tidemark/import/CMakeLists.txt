tide_library(import DEPS base proto codec tenant relabel object formats block promql command PACKAGES jansson)
