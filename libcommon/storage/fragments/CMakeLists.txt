tide_library(fragments DEPS base codec)
target_link_options(fragments_test_fragments PRIVATE -Wl,--wrap=ZSTD_createDCtx)
