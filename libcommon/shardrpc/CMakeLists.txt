tide_library(shardrpc DEPS base proto codec signal rpc cluster raft object tracing PACKAGES liblz4)
