tide_library(codec DEPS base PACKAGES yaml-0.1 snappy libzstd zlib liblz4 simdjson)
