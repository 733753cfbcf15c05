tide_library(object DEPS base http signal PACKAGES expat libcrypto jansson)

# The store by hand, for tests/object: tide_object_tool put|get|remove|list ...
add_executable(object_tool test/object_tool.c)
target_link_libraries(object_tool PRIVATE tide_object)
