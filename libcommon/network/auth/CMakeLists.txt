tide_library(auth DEPS base codec tenant tls labels PACKAGES jansson openssl LIBS crypt)
if(TARGET auth_test_jwt)
    target_link_libraries(auth_test_jwt PRIVATE PkgConfig::pkg_openssl)
endif()
