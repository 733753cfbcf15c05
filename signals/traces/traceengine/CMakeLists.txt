tide_library(traceengine DEPS tracemodel tracechunk traceql scatter cluster proto)

# The tests' source tests hints as those of chunks do, and the fuzz targets read it as well.
target_link_libraries(tide_traceengine_support PUBLIC tide_tracechunk_support)
target_link_libraries(traceengine_fuzz_traces_wire PRIVATE tide_traceengine_support)
target_link_libraries(traceengine_fuzz_span_shortcuts PRIVATE tide_traceengine_support)
