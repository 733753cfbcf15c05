tide_library(compactor DEPS base model block source object)

# Tests fail calls of the store: test/support_world.c.
foreach(test IN ITEMS test_policy test_compactor test_memory)
    target_link_options(compactor_${test} PRIVATE -Wl,--wrap=tide_objects_put,--wrap=tide_objects_get,--wrap=tide_objects_remove)
endforeach()
target_link_options(compactor_test_memory PRIVATE -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc,--wrap=posix_memalign,--wrap=free)

# Not a test: what merging costs. Build it by name.
add_executable(compact_bench EXCLUDE_FROM_ALL bench/compact_bench.c)
target_link_libraries(compact_bench PRIVATE tide_compactor)
