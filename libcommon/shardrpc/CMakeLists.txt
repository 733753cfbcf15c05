tide_library(shardrpc DEPS base proto codec tenant signal rpc cluster raft object tracing PACKAGES liblz4)
