pkg_check_modules(pkg_jansson REQUIRED IMPORTED_TARGET jansson)
find_library(TIDE_JEMALLOC jemalloc REQUIRED)

file(GLOB_RECURSE sources CONFIGURE_DEPENDS src/*.c cli/*.c config/*.c)
# The rules and the dashboard of `tidemark demo`, and the costs of `tidemark capacity`, become C strings.
set(embedded_files "#include \"capacity/costs.h\"\n#include \"demo/files.h\"\n")
foreach(file IN ITEMS demo/alerts.yml demo/slos.yml demo/dashboard.json capacity/costs.json)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS cli/${file})
    file(READ cli/${file} bytes HEX)
    string(REGEX REPLACE "(..)" "'\\\\x\\1'," bytes ${bytes})
    string(MAKE_C_IDENTIFIER ${file} name)
    string(APPEND embedded_files "const char ${name}[] = {${bytes} 0};\n")
endforeach()
file(CONFIGURE OUTPUT embedded_files.c CONTENT "${embedded_files}" @ONLY)
add_executable(tidemark ${sources} ${CMAKE_CURRENT_BINARY_DIR}/embedded_files.c ${CMAKE_CURRENT_BINARY_DIR}/build_info.c)
target_include_directories(tidemark PRIVATE src cli cli/bench config)
# Runs at each build, because a commit changes no file that the build knows of.
add_custom_target(build_info BYPRODUCTS ${CMAKE_CURRENT_BINARY_DIR}/build_info.c COMMENT ""
    COMMAND ${CMAKE_COMMAND} -DSOURCE_DIR=${CMAKE_SOURCE_DIR} -DOUTPUT=${CMAKE_CURRENT_BINARY_DIR}/build_info.c -P ${CMAKE_SOURCE_DIR}/cmake/build_info.cmake)
add_dependencies(tidemark build_info)
target_compile_definitions(tidemark PRIVATE TIDE_VERSION="${PROJECT_VERSION}")
target_link_libraries(tidemark PRIVATE tide_auth tide_codec tide_distributor tide_ingester tide_ingest tide_logingest tide_traceingest tide_logblock tide_traceblock tide_admin tide_logengine tide_traceengine tide_querier tide_ruler tide_scraper tide_dashboards tide_web tide_object tide_source tide_compactor tide_rpc tide_cluster tide_shardrpc tide_backup tide_compact tide_readrpc tide_peerstore tide_tracing tide_formats tide_loadgen PkgConfig::pkg_jansson Threads::Threads m)
# The sanitizers bring an allocator of their own.
if(NOT TIDE_SANITIZE)
    target_compile_definitions(tidemark PRIVATE TIDE_JEMALLOC)
    target_link_libraries(tidemark PRIVATE ${TIDE_JEMALLOC})
elseif(CMAKE_C_COMPILER_ID STREQUAL GNU)
    # As shared libraries, ASan refuses LD_PRELOAD and UBSan ignores log_path. System tests need both.
    target_link_options(tidemark PRIVATE -static-libasan -static-libubsan)
endif()
add_test(NAME tidemark/check-config COMMAND tidemark check-config ${CMAKE_SOURCE_DIR}/docs/tidemark.yaml)

tide_test(test/test_cluster_recover.c cluster)
target_sources(cluster_test_cluster_recover PRIVATE cli/cluster_recover.c)
target_include_directories(cluster_test_cluster_recover PRIVATE cli)

tide_test(test/test_config.c ruler)
file(GLOB config_sources CONFIGURE_DEPENDS config/*.c)
target_sources(ruler_test_config PRIVATE ${config_sources} cli/options.c)
target_include_directories(ruler_test_config PRIVATE cli config)
target_link_libraries(ruler_test_config PRIVATE tide_cluster tide_compactor tide_distributor tide_ingester tide_traceblock)
