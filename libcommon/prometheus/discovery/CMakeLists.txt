tide_library(discovery DEPS base codec labels http LIBS resolv)

# The fuzz target runs scripts in the same way as the tests.
target_link_libraries(discovery_fuzz_discovery PRIVATE tide_discovery_support)
