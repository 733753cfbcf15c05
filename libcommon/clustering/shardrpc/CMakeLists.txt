tide_library(shardrpc DEPS base proto codec fragments tenant signal rpc cluster raft object tracing PACKAGES liblz4)
