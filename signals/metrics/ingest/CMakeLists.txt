tide_library(ingest DEPS base codec signal model head block source compact readrpc ingester)
target_link_libraries(tide_ingest_support PUBLIC tide_ingester_support)
target_include_directories(ingest_fuzz_push_check PRIVATE ${CMAKE_SOURCE_DIR}/ingester/src)
