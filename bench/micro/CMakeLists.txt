# The engine over a head, without a server around them.
add_executable(steps_bench EXCLUDE_FROM_ALL steps_bench.c)
target_link_libraries(steps_bench PRIVATE tide_loadgen tide_head tide_promql m)

# The same over blocks of weeks.
add_executable(weeks_bench EXCLUDE_FROM_ALL weeks_bench.c)
target_link_libraries(weeks_bench PRIVATE tide_loadgen tide_source tide_promql m)

# The codec for log entries, over a file of lines. It allocates as the program does.
add_executable(logchunk_bench EXCLUDE_FROM_ALL logchunk_bench.c)
target_link_libraries(logchunk_bench PRIVATE tide_logchunk ${TIDE_JEMALLOC})
