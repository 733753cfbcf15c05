tide_library(promql DEPS base model)

# The loops over steps are written for the vectoriser, which -O2 holds back.
set_source_files_properties(src/binary/scalar.c src/binary/vector_matching.c src/stream/range_windows.c src/histogram/increase.c
    PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release>:-O3>)
# Here it must also be allowed to compute what is selected afterwards. This changes no result, only exception flags.
set_source_files_properties(src/aggregate/accumulator.c src/aggregate/exact_sum.c src/functions/rate.c
    src/functions/sliding_sum.c
    PROPERTIES COMPILE_OPTIONS "$<$<CONFIG:Release>:-O3;-fno-trapping-math>")

# These fuzz targets make their series and queries as the tests do.
target_link_libraries(promql_fuzz_eval PRIVATE tide_promql_support)
target_link_libraries(promql_fuzz_pushdown PRIVATE tide_promql_support)

# Not a test: prints the time of typical queries over arrays in memory. Build it by name.
add_executable(promql_bench EXCLUDE_FROM_ALL bench/promql_bench.c)
target_link_libraries(promql_bench PRIVATE tide_promql)
# The same for the range functions alone.
add_executable(promql_fn_bench EXCLUDE_FROM_ALL bench/promql_fn_bench.c)
target_include_directories(promql_fn_bench PRIVATE src)
target_link_libraries(promql_fn_bench PRIVATE tide_promql)
