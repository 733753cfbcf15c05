tide_library(base PACKAGES re2 libxxhash libisal libutf8proc)
set_property(SOURCE src/program_version.c src/metrics.c APPEND PROPERTY COMPILE_DEFINITIONS
             TIDE_VERSION="${PROJECT_VERSION}")

# The same library for test programs, in which tests can make allocations and file operations fail. The linker takes its objects first,
# and then needs none of tide_base. So one build serves the program and the unit tests.
get_target_property(sources tide_base SOURCES)
add_library(tide_base_faults OBJECT ${sources})
target_include_directories(tide_base_faults PUBLIC include PRIVATE src)
target_compile_definitions(tide_base_faults PRIVATE TIDE_TEST_FAULTS)
target_link_libraries(tide_base_faults PRIVATE PkgConfig::pkg_re2 PkgConfig::pkg_libxxhash PkgConfig::pkg_libisal
                      PkgConfig::pkg_libutf8proc Threads::Threads m)
# With two commands for a file, clang-tidy would check it twice.
set_target_properties(tide_base_faults PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
