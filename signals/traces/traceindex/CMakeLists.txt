tide_library(traceindex DEPS base signal blockfile tracechunk traceblock PACKAGES rocksdb)
target_link_libraries(traceindex_test_index PRIVATE tide_tracechunk_support tide_ingester_support)
# It contains inline functions of RocksDB, whose locks the thread sanitizer does not see.
set_source_files_properties(src/null_logger.cc PROPERTIES COMPILE_OPTIONS -fno-sanitize=thread)
tide_check_layout(null_logger rocksdb)
