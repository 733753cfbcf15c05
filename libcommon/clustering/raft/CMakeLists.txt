# The archive, not the shared object: its core objects need neither libuv nor LZ4, and its version is fixed.
find_library(TIDE_RAFT_ARCHIVE NAMES libraft.a REQUIRED)
# Later commits of libraft have the same version number, but other fields and other rules for memory. This checks the fields, and the test
# sim/libraft checks the behaviour. The header is the same for all architectures.
find_file(TIDE_RAFT_HEADER NAMES raft.h REQUIRED)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${TIDE_RAFT_HEADER})
file(SHA256 ${TIDE_RAFT_HEADER} header_hash)
if(NOT header_hash STREQUAL "32d5863b81c05160f890e5b6e0d2c10f95de1b01de5b2f0ea9c0d61e8ea83975")
    message(FATAL_ERROR "${TIDE_RAFT_HEADER} is not that of the release 0.22.1 of libraft. See libcommon/clustering/raft/LIBRAFT.md.")
endif()
tide_library(raft DEPS base LIBS ${TIDE_RAFT_ARCHIVE})

# Each of these programs reproduces a defect of libraft, without any code of Tidemark. Its test fails when the defect has been fixed.
add_library(libraft_cluster OBJECT test/libraft/cluster.c)
target_link_libraries(libraft_cluster PUBLIC tide_test_options ${TIDE_RAFT_ARCHIVE})
foreach(defect IN ITEMS own_term split trim commit single old_leader second_leader)
    add_executable(libraft_${defect} test/libraft/${defect}.c)
    add_dependencies(unit_tests libraft_${defect})
    target_link_libraries(libraft_${defect} PRIVATE libraft_cluster)
    add_test(NAME raft/libraft_${defect} COMMAND libraft_${defect})
    set_tests_properties(raft/libraft_${defect} PROPERTIES TIMEOUT 60 LABELS unit)
endforeach()

add_executable(raft_bench EXCLUDE_FROM_ALL bench/raft_bench.c)
target_link_libraries(raft_bench PRIVATE tide_raft)
add_executable(raft_cluster_bench EXCLUDE_FROM_ALL bench/raft_cluster_bench.c)
target_link_libraries(raft_cluster_bench PRIVATE tide_raft)
