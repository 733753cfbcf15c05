find_library(TIDE_WSLAY wslay REQUIRED) # Debian's package has no file for pkg-config.
tide_library(http DEPS base codec tenant tls auth labels PACKAGES libcurl libevent_core libnghttp2 libisal libzstd openssl LIBS ${TIDE_WSLAY})

# Not a test: what a request and an idle connection cost. Build it by name.
add_executable(http_bench EXCLUDE_FROM_ALL bench/http_bench.c)
target_link_libraries(http_bench PRIVATE tide_http)
