tide_library(logengine DEPS logmodel logql promql scatter tenant proto)

# The fuzz target reads the same source as the tests.
target_link_libraries(logengine_fuzz_logs_wire PRIVATE tide_logengine_support)
