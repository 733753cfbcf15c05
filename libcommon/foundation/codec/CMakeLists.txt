tide_library(codec DEPS base PACKAGES yaml-0.1 snappy libzstd libisal liblz4 simdjson)
target_link_libraries(codec_test_decompress PRIVATE z)
