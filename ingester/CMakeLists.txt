tide_library(ingester DEPS base model block object head source raft cluster)
