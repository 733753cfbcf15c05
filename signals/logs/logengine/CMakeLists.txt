tide_library(logengine DEPS logmodel logql promql scatter tenant proto)

# The fuzz target reads the same source as the tests.
target_link_libraries(logengine_fuzz_logs_wire PRIVATE tide_logengine_support)

# The shortcuts of blocks are compared with the pipelines that use them.
target_link_libraries(tide_logengine_support PUBLIC tide_logblock)
target_link_libraries(logengine_fuzz_shortcuts PRIVATE tide_logengine_support)
