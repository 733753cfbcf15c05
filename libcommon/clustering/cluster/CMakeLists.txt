tide_library(cluster DEPS base proto rpc raft signal)
