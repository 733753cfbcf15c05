tide_library(head DEPS model index chunk)

# Not a test: prints what appends, reads, checkpoints and series cost. Build it by name.
add_executable(head_bench EXCLUDE_FROM_ALL bench/head_bench.c)
target_link_libraries(head_bench PRIVATE tide_head)
add_executable(histogram_bench EXCLUDE_FROM_ALL bench/histogram_bench.c)
target_link_libraries(histogram_bench PRIVATE tide_head)
