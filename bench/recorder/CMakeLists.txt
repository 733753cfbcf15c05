tide_library(recorder DEPS base codec labels model formats promql command recording loadtest distributor
             PACKAGES jansson LIBS z)
