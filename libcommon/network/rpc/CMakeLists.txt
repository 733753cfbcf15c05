# By name and not by pkg-config, whose module would link every program with forty abseil libraries that libgrpc brings itself.
tide_library(rpc DEPS base tls LIBS grpc gpr ssl crypto absl_synchronization)
# Debian 12's Abseil includes <ciso646>, which C++20 has removed.
set_property(SOURCE src/locks.cc APPEND PROPERTY COMPILE_OPTIONS -Wno-deprecated)
add_executable(rpc_bench EXCLUDE_FROM_ALL bench/rpc_bench.c)
target_link_libraries(rpc_bench PRIVATE tide_rpc)
tide_check_layout(acceptor grpc gpr)
