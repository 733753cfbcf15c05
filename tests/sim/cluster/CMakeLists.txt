# The simulation has its own stacks and allocator, and resets the program's global variables. Instrumented code supports none of that.
if(TIDE_SANITIZE OR TIDE_COVERAGE OR CMAKE_CROSSCOMPILING)
    return()
endif()

pkg_check_modules(pkg_jansson REQUIRED IMPORTED_TARGET jansson)
find_library(TIDE_EVENT_ARCHIVE NAMES libevent_core.a REQUIRED)

file(GLOB os_sources CONFIGURE_DEPENDS os/*.c)
add_library(sim_os STATIC ${os_sources})
target_link_libraries(sim_os PUBLIC tide_base)
set(rpc_headers ${CMAKE_SOURCE_DIR}/libcommon/network/rpc/include ${CMAKE_SOURCE_DIR}/libcommon/network/rpc/src
    ${CMAKE_SOURCE_DIR}/libcommon/network/tls/include)
target_include_directories(sim_os PRIVATE ${rpc_headers}
    $<TARGET_PROPERTY:tide_http,INTERFACE_INCLUDE_DIRECTORIES>)
# The fortified longjmp() refuses to change stacks.
target_compile_options(sim_os PRIVATE -O2 -U_FORTIFY_SOURCE -D_GNU_SOURCE)
add_library(sim_image OBJECT image/image.c image/replica_observer.c)
target_include_directories(sim_image PRIVATE ${rpc_headers} ${CMAKE_SOURCE_DIR}/ingester/src)
target_link_libraries(sim_image PRIVATE tide_ingester)

# The archives of the program, with their dependencies.
get_target_property(pending tidemark LINK_LIBRARIES)
while(pending)
    list(POP_FRONT pending library)
    if(library MATCHES "^tide_" AND NOT library IN_LIST program_libraries)
        list(APPEND program_libraries ${library})
        list(APPEND archives $<TARGET_FILE:${library}>)
        get_property(dependencies TARGET ${library} PROPERTY LINK_LIBRARIES)
        list(APPEND pending ${dependencies})
    endif()
endwhile()

set(inputs $<TARGET_OBJECTS:sim_image> $<TARGET_OBJECTS:tidemark> ${archives} ${TIDE_RAFT_ARCHIVE} ${TIDE_EVENT_ARCHIVE})
add_custom_command(OUTPUT images.o COMMAND_EXPAND_LISTS
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/image/link.sh images.o $<TARGET_FILE:sim_os> ${inputs}
    DEPENDS image/link.sh image/image.ld sim_os ${inputs})

file(GLOB sources CONFIGURE_DEPENDS *.c kinds/*.c workloads/*.c workloads/corpus/*.c)
add_executable(sim_cluster ${sources} images.o)
# The images are complete. The program's libraries are named for the shared libraries that they need.
target_link_libraries(sim_cluster PRIVATE sim_os ${program_libraries} PkgConfig::pkg_jansson m z)
target_link_options(sim_cluster PRIVATE -no-pie LINKER:--as-needed LINKER:-z,now)
set(corpus ${CMAKE_CURRENT_SOURCE_DIR}/workloads/corpus)
set_source_files_properties(${corpus}/text.c PROPERTIES COMPILE_DEFINITIONS CORPUS_DIR="${corpus}"
    OBJECT_DEPENDS "${corpus}/writes.txt;${corpus}/queries.txt")

add_test(NAME sim/cluster COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/test_determinism.sh $<TARGET_FILE:sim_cluster>)
set_tests_properties(sim/cluster PROPERTIES TIMEOUT 900 LABELS sim)
