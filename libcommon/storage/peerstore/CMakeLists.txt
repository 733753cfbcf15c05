tide_library(peerstore DEPS base proto rpc raft cluster object signal manifest)

# A view of the cluster that the test controls leads to real RPC servers.
target_link_libraries(peerstore_test_peerstore PRIVATE tide_shardrpc_support)
