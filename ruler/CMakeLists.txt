tide_library(ruler DEPS base codec model formats template relabel promql logchunk logql logengine http tenant proto discovery cluster)
foreach(test IN ITEMS backfill evaluate ruler)
    target_link_libraries(ruler_test_${test} PRIVATE tide_promql_support)
endforeach()
