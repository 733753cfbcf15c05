tide_library(compact DEPS proto signal model block source)

# These tests run whole compactors on blocks of metrics. They fail calls of the object store: test/support_world.c.
target_link_libraries(tide_compact_support PUBLIC tide_compactor)
target_include_directories(compact_test_compactor PRIVATE ${CMAKE_SOURCE_DIR}/compactor/src)
foreach(test IN ITEMS test_compactor test_memory)
    target_link_options(compact_${test} PRIVATE -Wl,--wrap=tide_objects_put,--wrap=tide_objects_get,--wrap=tide_objects_remove)
endforeach()
target_link_options(compact_test_memory PRIVATE -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc,--wrap=posix_memalign,--wrap=free)

# Not a test: the cost of compaction. Build it by name.
add_executable(compact_bench EXCLUDE_FROM_ALL bench/compact_bench.c)
target_link_libraries(compact_bench PRIVATE tide_compact tide_compactor)
