tide_library(ingester DEPS base fragments labels tenant signal object manifest mover raft cluster shardrpc)
target_link_libraries(tide_ingester_support PUBLIC tide_signal_support)

# These tests write samples. The others, test_toy among them, link no real signal.
foreach(test admission checkpoint cluster digest dirty flush flush_policy format_level gc golden ingester query_pinning quotas readiness repair
        retention_grace shard_service split throttle unreadable writer)
    target_link_libraries(ingester_test_${test} PRIVATE tide_ingest_support)
endforeach()

target_link_libraries(ingester_test_toy PRIVATE tide_compactor tide_backup)
# A view of the cluster that the test controls leads to a real RPC server.
target_link_libraries(ingester_test_shard_service PRIVATE tide_shardrpc_support)
