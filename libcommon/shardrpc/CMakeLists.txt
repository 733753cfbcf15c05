tide_library(shardrpc DEPS model proto rpc cluster raft object block tracing PACKAGES liblz4)
