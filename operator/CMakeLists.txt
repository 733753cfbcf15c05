tide_library(operator DEPS base codec http tenant template promql discovery cluster scraper ruler)
target_link_libraries(operator_fuzz_translate PRIVATE tide_operator_support)
add_executable(translate_tool test/translate_tool.c)
target_link_libraries(translate_tool PRIVATE tide_operator_support)
