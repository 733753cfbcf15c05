tide_library(compactor DEPS base proto signal object mover)

target_link_libraries(compactor_test_toy_signal PRIVATE tide_backup tide_signal_support)
# Its stores are split, without a cluster.
target_link_options(compactor_test_toy_signal PRIVATE -Wl,--wrap=tide_shard_client_routing,--wrap=tide_shard_client_count)
