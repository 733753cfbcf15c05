tide_library(index DEPS base labels signal LIBS roaring)

# Not a test: prints memory per series by purpose and the time of each operation. Build it by name.
add_executable(index_bench EXCLUDE_FROM_ALL bench/index_bench.c)
target_link_libraries(index_bench PRIVATE tide_index)
