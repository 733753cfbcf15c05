tide_library(compactor DEPS base proto signal object)

target_link_libraries(compactor_test_toy_signal PRIVATE tide_backup tide_signal_support)
