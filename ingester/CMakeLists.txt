tide_library(ingester DEPS base labels tenant signal object raft cluster)
target_link_libraries(tide_ingester_support PUBLIC tide_signal_support)

# These tests write samples. The others, test_toy among them, link no real signal.
foreach(test admission checkpoint cluster digest dirty flush flush_policy format_level golden ingester quotas readiness repair
        retention_grace throttle unreadable)
    target_link_libraries(ingester_test_${test} PRIVATE tide_ingest_support)
endforeach()

add_test(NAME ingester/test_folders COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/test/test_folders.py)
set_tests_properties(ingester/test_folders PROPERTIES LABELS unit)
