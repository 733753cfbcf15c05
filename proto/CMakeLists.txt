# Each X.proto becomes X.pb-c.h, which callers include as "X.pb-c.h", and code that stays in this library.
find_program(PROTOC_C protoc-c REQUIRED)
file(GLOB protos CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.proto)
list(FILTER protos EXCLUDE REGEX "/services\\.proto$") # It declares methods, for which no code is needed.
set(generated)
foreach(proto IN LISTS protos)
    get_filename_component(stem ${proto} NAME_WE)
    set(outputs ${CMAKE_CURRENT_BINARY_DIR}/${stem}.pb-c.c ${CMAKE_CURRENT_BINARY_DIR}/${stem}.pb-c.h)
    add_custom_command(OUTPUT ${outputs}
        COMMAND ${PROTOC_C} --c_out=${CMAKE_CURRENT_BINARY_DIR} --proto_path=${CMAKE_CURRENT_SOURCE_DIR} ${proto}
        DEPENDS ${protos} VERBATIM)
    list(APPEND generated ${outputs})
endforeach()
add_custom_target(proto_generated DEPENDS ${generated})

tide_library(proto DEPS base PACKAGES libprotobuf-c)
target_sources(tide_proto PRIVATE ${generated})
target_include_directories(tide_proto SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR})
set_source_files_properties(${generated} PROPERTIES COMPILE_OPTIONS -w)
add_dependencies(tide_proto_headers proto_generated)
add_test(NAME proto/names COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/test/names.sh ${CMAKE_BINARY_DIR})
set_tests_properties(proto/names PROPERTIES LABELS unit)
