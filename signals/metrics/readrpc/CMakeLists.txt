tide_library(readrpc DEPS model proto signal shardrpc PACKAGES liblz4)

# The tests run real servers and clients, with a view of the cluster that they control.
target_link_libraries(tide_readrpc_support PUBLIC tide_shardrpc_support)
target_link_options(readrpc_test_cluster_source PRIVATE -Wl,--wrap=tide_rpc_call)
