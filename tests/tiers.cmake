# Which tests each step of scripts/test.sh runs. tests/README.md says which steps each tier has.
#
# A test that is not named here needs no entry: a unit test runs in the steps `quick`, `unit`, `asan_unit` and `tsan`, and a system test
# in `system`. The lists become labels of CTest. Where they name api/test_web, they mean each test whose name begins like that.

# `quick` runs these system tests, too. Each takes a few seconds of processor time, and needs no browser or S3 server.
# tests/scripts/test_tiers.py checks that `quick` has a test for every library.
set(tide_quick_tests
    api/test_block_cli
    api/test_damaged_blocks
    api/test_dashboards
    api/test_docs
    api/test_golden
    api/test_grpc
    api/test_limits
    api/test_log_push
    api/test_log_rules
    api/test_logs_query
    api/test_openapi
    api/test_otlp
    api/test_query
    api/test_query_limits
    api/test_relabel
    api/test_rules
    api/test_scrape
    api/test_slos
    api/test_text_formats
    api/test_tiered_retention
    api/test_top_queries
    api/test_trace_push
    api/test_traces_query
    api/test_unit_tests
    api/test_write
    cluster/test_backup # An ingester dies under load.
    cluster/test_log_queries
    cluster/test_log_storage # Ingesters crash, and one is replaced.
    cluster/test_trace_queries
    scripts/test_folders
    scripts/test_known_limits_page
    scripts/test_layout
    scripts/test_new_files
    scripts/test_symbols
    scripts/test_tiers)

# `extended` runs these instead of `system`. They take as much processor time as all the others together.
set(tide_extended_tests
    api/test_auth
    api/test_demo
    api/test_downsample
    api/test_web
    cluster/test_attach
    cluster/test_blocks_crash
    cluster/test_catching_up
    cluster/test_gray_failures
    cluster/test_lowered_memory
    cluster/test_model
    cluster/test_network_faults
    cluster/test_reader
    cluster/test_repaired_store
    cluster/test_replica_placement
    cluster/test_restored_copies
    cluster/test_rolling
    cluster/test_shared_blocks
    cluster/test_split_limits
    cluster/test_splits
    cluster/test_wal_archive
    conformance/test_differential)

# `tooling` runs these instead of `system`. They test what comes with the program, which most changes do not affect.
set(tide_tooling_tests
    api/test_bench
    api/test_bench_queries
    api/test_bench_replay
    api/test_capacity
    cluster/test_examples
    cluster/test_operators_day
    cluster/test_tutorials
    helm/chart
    packages/test_packages
    scripts/cluster
    scripts/quickstart
    scripts/test_benchmarks
    scripts/test_site)

# `clients` runs these instead of `system`, and all tests in tests/clients. They download or build the programs of others.
set(tide_clients_tests
    api/test_bulk_senders
    api/test_senders)

# `asan_unit` leaves these unit tests to `asan`. They would take most of its time, which CI does not have.
set(tide_asan_long_tests
    block/test_index
    cluster/test_control
    cluster/test_placement
    cluster/test_placement_disk
    cluster/test_view
    compact/test_compactor
    compact/test_memory
    formats/test_allocations
    head/test_head
    head/test_head_model
    head/test_replica_model
    http/test_server
    import/test_no_memory
    index/test_index_model
    ingest/test_delete
    ingest/test_idle
    ingest/test_owners
    ingest/test_vacuum
    ingester/test_checkpoint
    ingester/test_cluster
    ingester/test_flush
    ingester/test_flush_policy
    ingester/test_quotas
    ingester/test_repair
    ingester/test_split
    ingester/test_takeover_model
    logengine/test_shortcuts
    promql/test_eval_property
    promql/test_optimizer
    promql/test_pushdown
    promql/test_split_by_interval
    querier/test_retry
    raft/test_cluster
    readrpc/test_cluster_source
    rpc/test_peer
    ruler/test_ruler
    scraper/test_queue
    source/test_downsample
    source/test_window_edges
    traceengine/test_engine
)

# `asan` runs the tests of tests/api that are in `quick`. `asan_api` runs the others, and these.
set(tide_asan_api_tests cluster/test_attach cluster/test_model)
# It never runs this one, because the sanitizer cannot start in a limited address space.
set(tide_no_asan_tests api/test_memory)

# `tsan` runs these system tests.
set(tide_tsan_tests cluster/test_ruler cluster/test_split_blocks)
# It leaves out these unit tests, which would take long and start no thread.
set(tide_no_tsan_tests
    auth/test_jwt
    base/test_number
    block/test_allocations
    block/test_block
    block/test_split
    block/test_write_errors
    chunk/test_histogram_chunk
    cluster/test_map
    cluster/test_placement
    cluster/test_placement_capacity
    cluster/test_placement_disk
    codec/test_decompress
    compactor/test_policy
    formats/test_allocations
    formats/test_tsdb_read
    head/test_head
    head/test_head_checkpoint
    head/test_head_model # Its only other thread is that of the head chunk file, which test_chunk_file covers.
    import/test_no_memory
    index/test_index_model
    ingester/test_catalog
    ingester/test_takeover_model
    logblock/test_allocations
    logblock/test_block
    logchunk/test_chunk
    logengine/test_shortcuts
    model/test_push
    promql/test_accumulator
    promql/test_engine
    promql/test_eval_memory
    promql/test_exact_sum
    promql/test_optimizer
    promql/test_parse_hostile
    ruler/test_evaluate
    ruler/test_outputs
    ruler/test_rule_file
    sim/libraft
    source/test_block_merge
    source/test_downsample
    source/test_histogram_reads
    source/test_match_series
    spanmetrics/test_spanmetrics
    template/test_template
    tenant/test_owner_shares # Its two processes call each other under their locks, which real ones do not.
    traceblock/test_block
    tracechunk/test_allocations)
# It runs these only in the long mode. They start threads, but spend most of their time computing in one of them.
set(tide_tsan_long_tests
    block/test_index
    compact/test_compactor
    compact/test_memory
    ingest/test_overwrite
    ingester/test_digest
    ingester/test_flush_policy
    logsource/test_view)

# These keep the real time of day, and not that of the seed. They run a Prometheus, an Alertmanager or a browser, whose clocks cannot be
# set.
set(tide_real_clock_tests
    api/test_alertmanagers
    api/test_auth
    api/test_demo
    api/test_golden # Its alerts were saved at a real time, which must not lie ahead.
    api/test_openapi
    api/test_read
    api/test_record
    api/test_silences
    api/test_stack_alerts
    api/test_web
    cluster/test_doctor
    cluster/test_ha_pairs
    cluster/test_prometheus
    conformance/test_differential
    conformance/test_http
    conformance/test_receiver
    conformance/test_relabel
    conformance/test_stats)

# These take longest. They begin first, so that none of them runs alone at the end of a step.
set(tide_first_tests
    api/test_auth
    api/test_bench
    api/test_demo
    api/test_history
    api/test_scrape
    api/test_store_repair
    api/test_wal_archive
    api/test_web
    cluster/test_attach
    cluster/test_blocks_crash
    cluster/test_catching_up
    cluster/test_control
    cluster/test_examples
    cluster/test_faults
    cluster/test_gray_failures
    cluster/test_late_data
    cluster/test_model
    cluster/test_network_faults
    cluster/test_random_faults
    cluster/test_rolling
    cluster/test_ruler_faults
    cluster/test_shared_blocks
    cluster/test_split_limits
    cluster/test_splits
    cluster/test_tenant_reads
    conformance/test_differential
    conformance/test_promqltest
    helm/chart
    ingester/test_cluster
    ingester/test_flush
    ingester/test_quotas
    packages/test_packages
    raft/test_cluster
    scripts/test_benchmarks
    scripts/test_site)
