tide_library(distributor DEPS base auth model formats relabel http tracing logchunk tracechunk)

# Not a test: what staging a sample costs, by remote_write and by OTLP. Build it by name.
add_executable(stage_bench EXCLUDE_FROM_ALL bench/stage_bench.c)
target_include_directories(stage_bench PRIVATE src)
target_link_libraries(stage_bench PRIVATE tide_distributor z)
