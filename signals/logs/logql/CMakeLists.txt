tide_library(logql DEPS base labels signal template promql logmodel)

add_executable(logql_bench EXCLUDE_FROM_ALL bench/logql_bench.c)
target_link_libraries(logql_bench PRIVATE tide_logql)
