tide_library(formats DEPS base proto codec model object PACKAGES jansson)
target_include_directories(tide_formats_support PUBLIC ../model/test)

# Not a test: prints what one sample costs in each step. Build it by name.
add_executable(remote_write_bench EXCLUDE_FROM_ALL bench/remote_write_bench.c)
target_link_libraries(remote_write_bench PRIVATE tide_formats_support)
