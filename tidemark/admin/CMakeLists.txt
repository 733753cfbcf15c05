tide_library(admin DEPS base proto codec http cluster shardrpc ingester querier compactor backup compact)

target_link_libraries(admin_test_admin PRIVATE tide_ingest_support)
# A view of the cluster that the test controls leads to a real RPC server.
target_link_libraries(admin_test_broadcast PRIVATE tide_shardrpc_support)
