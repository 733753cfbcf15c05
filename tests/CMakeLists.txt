# Whole-system tests: each is a Python program that starts the tidemark of this build and ends it.
# tests/support/tidemark.py is what they share.
foreach(part IN ITEMS sim)
    if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${part}/CMakeLists.txt)
        add_subdirectory(${part})
    endif()
endforeach()

# A fuzz target over several libraries.
tide_fuzz(${CMAKE_CURRENT_SOURCE_DIR}/fuzz/fuzz_stored.c source)
target_link_libraries(source_fuzz_stored PRIVATE tide_promql_support tide_head)

add_library(slow_disk MODULE support/slow_disk.c)
target_link_libraries(slow_disk PRIVATE ${CMAKE_DL_LIBS})
add_library(synced MODULE support/synced.c)
target_link_libraries(synced PRIVATE ${CMAKE_DL_LIBS})
add_library(moved_clock MODULE support/moved_clock.c)
# The same with the monotonic clock.
add_library(passed_time MODULE support/moved_clock.c)
target_compile_definitions(passed_time PRIVATE MOVED_CLOCK_WAITS)
# They are not instrumented, because a sanitizer calls them while it starts, and other programs load them, too.
set_target_properties(slow_disk synced moved_clock passed_time PROPERTIES COMPILE_OPTIONS "${tide_c_warnings}" LINK_OPTIONS "")
# All that system tests run.
add_custom_target(system_tests DEPENDS tidemark object_tool slow_disk synced moved_clock passed_time)

if(TIDE_SANITIZE)
    set(launcher ${CMAKE_CURRENT_SOURCE_DIR}/support/sanitized.sh)
endif()

set(program $<TARGET_FILE:tidemark>)
if(CMAKE_CROSSCOMPILING_EMULATOR)
    file(GENERATE OUTPUT ${program}-emulated CONTENT "#!/bin/sh\nexec '${CMAKE_CROSSCOMPILING_EMULATOR}' '${program}' \"$@\"\n"
        FILE_PERMISSIONS OWNER_READ OWNER_WRITE OWNER_EXECUTE)
    string(APPEND program -emulated)
endif()

# Several run at the same time. Each has its own processes, ports and directories.
function(system_test name)
    add_test(NAME ${name} COMMAND ${launcher} ${ARGN} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
    set_tests_properties(${name} PROPERTIES TIMEOUT 1800 LABELS system
        ENVIRONMENT "TIDEMARK=${program};OBJECT_TOOL=$<TARGET_FILE:object_tool>;SLOW_DISK=$<TARGET_FILE:slow_disk>;SYNCED=$<TARGET_FILE:synced>;MOVED_CLOCK_LIBRARY=$<TARGET_FILE:moved_clock>;PYTHONPATH=${CMAKE_CURRENT_SOURCE_DIR}/support")
endfunction()

file(GLOB python_tests CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */test_*.py)
foreach(test IN LISTS python_tests)
    string(REGEX REPLACE "\\.py$" "" name ${test})
    system_test(${name} python3 ${CMAKE_CURRENT_SOURCE_DIR}/${test})
endforeach()
system_test(scripts/quickstart ${CMAKE_SOURCE_DIR}/scripts/quickstart.sh --once)
system_test(scripts/cluster ${CMAKE_SOURCE_DIR}/scripts/cluster.sh --once)
system_test(helm/chart ${CMAKE_SOURCE_DIR}/helm/test.sh)

# These need programs that Debian does not have, so they are a step of their own.
system_test(clients/differential sh -c "PROMETHEUS3=$(python3 tests/support/programs.py prometheus) && export PROMETHEUS3 && \
    exec python3 tests/conformance/test_differential.py")
system_test(clients/promql_scripts env PROMQLTEST_UPSTREAM=1 python3 tests/conformance/test_promqltest.py Upstream)
get_property(client_tests DIRECTORY PROPERTY TESTS)
list(FILTER client_tests INCLUDE REGEX "^clients/")
set_tests_properties(${client_tests} PROPERTIES LABELS clients)

# It needs the default TCP port. Without network namespaces, an ingester of another test could take that.
set_tests_properties(cluster/test_services PROPERTIES RUN_SERIAL ON)

# The longest tests begin first, so that none of them runs alone at the end.
set_tests_properties(cluster/test_faults cluster/test_network_faults cluster/test_random_faults cluster/test_catching_up
    cluster/test_rolling cluster/test_blocks_crash cluster/test_model cluster/test_examples cluster/test_ruler_faults
    conformance/test_differential packages/test_packages api/test_web api/test_auth api/test_demo cluster/test_tenant_reads
    scripts/quickstart scripts/cluster scripts/test_benchmarks PROPERTIES COST 1000)

# The system tests that CI also runs with sanitizers. ASan cannot start with the limited address space of test_memory.
list(TRANSFORM python_tests REPLACE "\\.py$" "" OUTPUT_VARIABLE api_tests)
list(FILTER api_tests INCLUDE REGEX "^api/")
list(REMOVE_ITEM api_tests api/test_memory)
set_property(TEST ${api_tests} cluster/test_model APPEND PROPERTY LABELS asan)
set_property(TEST cluster/test_split_blocks cluster/test_ruler APPEND PROPERTY LABELS tsan)
