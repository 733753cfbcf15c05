tide_library(querier DEPS base proto model formats http promql logql logengine traceengine tracing)
