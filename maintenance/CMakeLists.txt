tide_library(maintenance DEPS base proto model http rpc raft cluster ingester querier compactor)

# The tests ask a real ingester. A view of the cluster says what the test says, and leads to a real RPC server.
foreach(test IN ITEMS test_shards test_admin)
    target_link_libraries(maintenance_${test} PRIVATE tide_ingest_support)
endforeach()
target_link_libraries(maintenance_test_shards PRIVATE tide_shardrpc_support)
