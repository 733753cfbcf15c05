tide_library(tls DEPS base PACKAGES openssl)
target_link_libraries(tls_test_tls PRIVATE PkgConfig::pkg_openssl)
