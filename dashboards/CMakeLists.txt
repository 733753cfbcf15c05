tide_library(dashboards DEPS base proto codec http signal tenant)
