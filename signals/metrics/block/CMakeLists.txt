tide_library(block DEPS base blockfile model chunk)

# Loops over values are written for the vectoriser, which -O2 holds back.
set_source_files_properties(src/encoding/kernels_scalar.c src/encoding/integers_decode.c src/encoding/values_decode.c src/query/sample_page.c src/query/random_access.c
    src/query/summary_page.c src/query/read_summaries.c src/query/read_window_edges.c src/write/summaries.c
    PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release>:-O3>)

# Not a test: bytes a sample and speed on recorded series. Build it by name.
add_executable(block_values_bench EXCLUDE_FROM_ALL bench/block_values_bench.c)
target_include_directories(block_values_bench PRIVATE src)
target_link_libraries(block_values_bench PRIVATE tide_block)

# The same of whole blocks.
add_executable(block_bench EXCLUDE_FROM_ALL bench/block_bench.c)
target_include_directories(block_bench PRIVATE src)
target_link_libraries(block_bench PRIVATE tide_block)

# The costs of the index for any number of series.
add_executable(block_index_bench EXCLUDE_FROM_ALL bench/block_index_bench.c)
target_link_libraries(block_index_bench PRIVATE tide_block)
