# The simulator drives the production group of libcommon/clustering/raft, whose private headers it sees.
set(sim_sources sim.c sim_check.c sim_disk.c sim_faults.c sim_net.c sim_node.c
    sim_quiescence.c)
add_library(tide_sim STATIC ${sim_sources})
target_include_directories(tide_sim PUBLIC . ${CMAKE_CURRENT_SOURCE_DIR}/../../libcommon/clustering/raft/src)
target_link_libraries(tide_sim PUBLIC tide_raft)

add_executable(sim_raft sim_main.c)
target_link_libraries(sim_raft PRIVATE tide_sim)
# The step `sim` of scripts/test.sh runs more seeds.
add_test(NAME sim/seeds COMMAND sim_raft --seeds 60)
set_tests_properties(sim/seeds PROPERTIES TIMEOUT 900 LABELS sim)

add_test(NAME sim/stalls COMMAND sim_raft --seeds 20 --stalls 1)
set_tests_properties(sim/stalls PROPERTIES TIMEOUT 900 LABELS sim)

add_test(NAME sim/quiescence COMMAND sim_raft --seeds 20 --quiesce 1)
set_tests_properties(sim/quiescence PROPERTIES TIMEOUT 600 LABELS sim)

# Without a patch the simulator must find the bug that the patch fixes: a run that finds nothing fails. Each
# starts at a seed known to show it; when the simulator changes, the search goes on from there.
# Patches from 262144 on are always off here, because the seeds were found before them.
function(sim_ablation bit first find)
    math(EXPR patches "262143 - ${bit}")
    add_test(NAME sim/without_patch_${bit} COMMAND sim_raft --patches ${patches} --first ${first} --find ${find} ${ARGN})
    set_tests_properties(sim/without_patch_${bit} PROPERTIES TIMEOUT 600 LABELS sim)
endfunction()
sim_ablation(2 4 100 --members 1)
sim_ablation(4 981 400 --reorder 1)
sim_ablation(16 20 100 --voters-min 1 --members 1)
sim_ablation(64 28 400 --groups 8 --members 0)
sim_ablation(256 329 400 --groups 4)
sim_ablation(1024 30 400 --groups 4 --members 1)
sim_ablation(4096 34 400)
sim_ablation(8192 1 100)
sim_ablation(16384 1 100 --members 1)
sim_ablation(32768 1 100 --quiesce 1 --members 0)

# This seed ends without a leader if a leader sends a membership change before its own disk has it.
add_test(NAME sim/lost_change COMMAND sim_raft --first 946 --seeds 1 --voters 1 --voters-min 1 --members 1 --groups 1)
set_tests_properties(sim/lost_change PROPERTIES TIMEOUT 600 LABELS sim)

# In this seed the leader steps down five seconds after the last write, because of a late refusal.
add_test(NAME sim/late_refusal COMMAND sim_raft --first 1006579 --seeds 1)
set_tests_properties(sim/late_refusal PROPERTIES TIMEOUT 600 LABELS sim)

# These check the libraft that is linked, so they are unit tests, which also run in the cross build.
foreach(name IN ITEMS patches libraft)
    add_executable(sim_test_${name} test_${name}.c)
    target_link_libraries(sim_test_${name} PRIVATE tide_sim cmocka)
    add_test(NAME sim/${name} COMMAND sim_test_${name})
    set_tests_properties(sim/${name} PROPERTIES TIMEOUT 600)
    tide_place_unit_test(sim/${name} sim_test_${name})
endforeach()
target_link_options(sim_test_libraft PRIVATE LINKER:--wrap=raft_step)

add_subdirectory(cluster)
