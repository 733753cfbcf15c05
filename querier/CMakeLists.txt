tide_library(querier DEPS base proto model formats http scatter promql logql logengine spanmetrics traceql traceengine tracing)

# The fuzz target reads the sources that the tests of the querier and of the engines have.
target_include_directories(querier_fuzz_routes PRIVATE ${CMAKE_SOURCE_DIR}/signals)
target_link_libraries(querier_fuzz_routes PRIVATE tide_querier_support tide_logengine_support tide_traceengine_support)
