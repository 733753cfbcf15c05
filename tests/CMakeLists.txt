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

set(Python3_FIND_UNVERSIONED_NAMES FIRST)
find_package(Python3 3.15 REQUIRED)

set(environment
    TIDEMARK=${program}
    OBJECT_TOOL=$<TARGET_FILE:object_tool>
    SLOW_DISK=$<TARGET_FILE:slow_disk>
    SYNCED=$<TARGET_FILE:synced>
    MOVED_CLOCK_LIBRARY=$<TARGET_FILE:moved_clock>
    PYTHONPATH=${CMAKE_CURRENT_SOURCE_DIR}/support
    PYTHONDONTWRITEBYTECODE=) # Otherwise each test may compile the shared modules again.

# Sets `listed` to the name under which tiers.cmake has a test. All tests of the web pages share one.
function(listed_name name)
    string(REGEX REPLACE "^api/test_web.*" "api/test_web" listed ${name})
    return(PROPAGATE listed)
endfunction()

# Sets `labels` to the steps of scripts/test.sh that run a system test, by the lists of tiers.cmake. The label `slow` keeps it out of `quick`.
function(find_labels name)
    listed_name(${name})
    if(name IN_LIST tide_tooling_tests)
        set(labels tooling)
    elseif(listed IN_LIST tide_extended_tests)
        set(labels extended)
    elseif(name IN_LIST tide_clients_tests OR name MATCHES "^clients/")
        set(labels clients)
    else()
        set(labels system)
    endif()
    if(NOT name IN_LIST tide_quick_tests)
        list(APPEND labels slow)
    endif()
    if(name MATCHES "^api/" AND name IN_LIST tide_quick_tests)
        list(APPEND labels asan)
    elseif(name IN_LIST tide_asan_api_tests OR (name MATCHES "^api/" AND NOT name IN_LIST tide_no_asan_tests))
        list(APPEND labels asan_api)
    endif()
    if(name IN_LIST tide_tsan_tests)
        list(APPEND labels tsan)
    endif()
    # A test reads documents if it names a page, takes an example from one, or runs a script that generates one.
    if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py)
        file(STRINGS ${name}.py reading ENCODING UTF-8 REGEX "\\.md\"|documented\\(|CollectorTest|scripts/[a-z_]+\\.py\"")
    endif()
    if(reading OR name STREQUAL "helm/chart")
        list(APPEND labels documents)
    endif()
    return(PROPAGATE labels)
endfunction()

# Several run at the same time. Each has its own processes, ports and directories.
function(system_test name)
    add_test(NAME ${name} COMMAND ${launcher} ${ARGN} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
    find_labels(${name})
    listed_name(${name})
    # See support/seed.py. The tests of the other steps mostly run the programs of others.
    if(labels MATCHES "^(system|extended)" AND NOT listed IN_LIST tide_real_clock_tests)
        list(APPEND environment TEST_TIME_OF_DAY=seeded)
    endif()
    set_tests_properties(${name} PROPERTIES TIMEOUT 1800 LABELS "${labels}" ENVIRONMENT "${environment}")
    if(listed IN_LIST tide_first_tests)
        set_tests_properties(${name} PROPERTIES COST 1000)
    endif()
endfunction()

file(GLOB python_tests CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */test_*.py)
foreach(test IN LISTS python_tests)
    string(REGEX REPLACE "\\.py$" "" name ${test})
    system_test(${name} ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/${test})
endforeach()
system_test(scripts/quickstart ${CMAKE_SOURCE_DIR}/scripts/quickstart.sh --once)
system_test(scripts/cluster ${CMAKE_SOURCE_DIR}/scripts/cluster.sh --once)
system_test(helm/chart ${CMAKE_SOURCE_DIR}/helm/test.sh)

# These repeat two conformance tests with the newest Prometheus, which is built from its Go module.
system_test(clients/differential sh -c "PROMETHEUS3=$(python3 tests/support/programs.py prometheus) && export PROMETHEUS3 && \
    exec ${Python3_EXECUTABLE} tests/conformance/test_differential.py")
system_test(clients/promql_scripts env PROMQLTEST_UPSTREAM=1 ${Python3_EXECUTABLE} tests/conformance/test_promqltest.py Upstream)

# It needs the default TCP port. Without network namespaces, an ingester of another test could take that.
set_tests_properties(cluster/test_services PROPERTIES RUN_SERIAL ON)
# It tells by their processor time which ingesters work on a query, whose threads give way to all other tests.
set_tests_properties(cluster/test_query_of_death PROPERTIES RUN_SERIAL ON)
