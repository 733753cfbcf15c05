tide_library(admin DEPS base proto codec http cluster shardrpc ingester querier compactor backup compact logql)

target_link_libraries(admin_test_admin PRIVATE tide_ingest_support)
