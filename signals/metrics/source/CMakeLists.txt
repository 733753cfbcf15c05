tide_library(source DEPS base model block object promql)

# This test merges a block with a real head.
target_link_libraries(source_test_histogram_reads PRIVATE tide_head)

# Not a test: what it costs that samples stand in several parts. Build it by name.
add_executable(merge_bench EXCLUDE_FROM_ALL bench/merge_bench.c)
target_link_libraries(merge_bench PRIVATE tide_source)
