/* The table of knobs: the counts, sizes and times at which the program changes its behaviour.
 * knobs.h says how to read one. A row that omits a column does not compile.
 *
 *   name       The member of struct tide_knobs.
 *   type       Its type.
 *   default    The value in a release.
 *   min, max   The range from which the cluster simulation draws, inclusive. It is mostly tiny, so
 *              that tens of series take the paths that otherwise need millions. The program must be
 *              correct with each value of the range, whatever the other knobs are.
 *   unit       What the values count. With "slots" they are powers of two.
 *   reason     What changes at the value, and why the default is as it is. "Replicated" means that
 *              applying the Raft log depends on it, so another default needs a format level.
 *
 * These are no knobs: what users configure, limits on input, constants of formats and protocols,
 * and the timeouts and pauses on which the documented times of failover and recovery rest. */
#ifndef TIDE_BASE_KNOB_TABLE_H
#define TIDE_BASE_KNOB_TABLE_H

/* clang-format off */
#define TIDE_KNOB_MAP(X)                                                                           \
    /* ---- Heads of samples ---- */                                                               \
    X(head_append_slice_samples, uint32_t, 16384, 1, 16, "samples",                                \
      "Readers get the lock after so many, which take about a millisecond.")                       \
    X(head_append_slice_histograms, uint32_t, 512, 1, 8, "histograms",                             \
      "Readers get the lock after so many, which take about a millisecond.")                       \
    X(head_histogram_open_bytes, uint32_t, 2048, 32, 512, "bytes",                                 \
      "Open chunks are most of the heap of a series, so one is sealed before it outgrows this.")   \
    X(head_ooo_run_samples_max, uint32_t, 32, 2, 8, "samples",                                     \
      "So many out-of-order samples of a series and partition are worth a chunk.")                 \
    X(head_ooo_run_samples_min, uint32_t, 8, 1, 2, "samples",                                      \
      "So many are compressed once samples of a neighbouring partition arrive.")                   \
    X(head_chain_walk_chunks, uint32_t, 64, 1, 4, "chunks", \
      "A search for an old sample that passes more builds an index for the next ones.") \
    X(head_starts_leaf_changes, uint32_t, 512, 2, 8, "changes", \
      "An older start timestamp moves at most so many later ones.") \
    X(head_presence_slice_series, uint32_t, 256, 1, 8, "series",                                   \
      "So many are searched for samples before writers get the lock.")                             \
    X(head_read_slice_samples, uint32_t, 200000, 1, 256, "samples",                                \
      "Writers get the lock after a read of so many, which takes half a millisecond.")             \
    X(head_read_kept_times_bytes, uint32_t, 32 << 20, 64, 4096, "bytes",                           \
      "Series share timestamps, so a reader keeps so much of them between reads.")                 \
    X(head_read_evicted_bytes_min, uint32_t, 1 << 20, 1, 1024, "bytes",                            \
      "Fewer evicted timestamps are no reason to free all that a reader keeps.")                   \
    X(head_read_slice_series, uint32_t, 256, 1, 8, "series",                                       \
      "So many are read before writers get the lock.")                                             \
    X(head_select_slice_series, uint32_t, 32768, 1, 16, "series",                                  \
      "A selection checks so many before writers get the lock.")                                   \
    X(head_truncate_slice_series, uint32_t, 512, 1, 8, "series",                                   \
      "So many are truncated before readers get the lock.")                                        \
    X(head_repack_bytes_min, uint64_t, 256 << 10, 1, 1024, "bytes",                                \
      "Copying the chunks of a head is not worth it for fewer removed ones.")                      \
    X(head_index_copy_series_max, uint32_t, 8192, 1, 16, "series",                                 \
      "The writer copies an index of this size in about 10 ms. A larger one is copied in the "     \
      "background.")                                                                               \
    X(head_journal_bytes_max, size_t, 128 << 20, 1 << 10, 1 << 20, "bytes",                        \
      "A copy of a head takes less than a second to append so much. With more it is given up.")    \
    X(head_journal_step_bytes, size_t, 256 << 10, 1, 1024, "bytes",                                \
      "A journal reserves memory in these steps, so that it seldom asks the budget.")              \
    X(head_hibernation_rare_pushes, uint32_t, 16, 1, 4, "pushes",                                  \
      "An index that has hibernated for so many when it is woken counts as rarely used.")          \
    X(head_hibernation_series_max, uint32_t, 64, 1, 8, "series",                                   \
      "A larger index does not hibernate. Making one of this size takes 50 us.")                   \
    X(head_mapping_queue_bytes_min, uint64_t, 16 << 10, 1, 512, "bytes",                           \
      "Sealed chunks move to their file from this size on. Less would mean many small writes "     \
      "for small tenants.")                                                                        \
    X(head_mapping_batch_chunks, uint32_t, 1024, 1, 8, "chunks",                                   \
      "Limits for how long a write of small chunks holds the lock.")                               \
    X(deletion_slice_series, uint32_t, 512, 1, 8, "series",                                        \
      "A deletion removes so many under one lock of the head.")                                    \
    X(deletion_part_series, uint32_t, 2000, 2, 8, "series",                                        \
      "Up to this number, a pattern of literals in one part of a deletion is recognized as a "     \
      "set.")                                                                                      \
    X(deletion_part_samples, uint32_t, 100000, 10, 1000, "samples",                                \
      "One part of a deletion rewrites so many, which takes some milliseconds.")                   \
    X(idle_expiry_slice_series, uint32_t, 512, 1, 8, "series",                                     \
      "So many idle series are removed under one lock of the head.")                               \
    X(idle_evicted_series_min, uint32_t, 1000, 1, 8, "series",                                     \
      "Replicated. Evicting fewer series of a tenant frees little memory.")                        \
    X(evicted_states_min, uint32_t, 1000, 1, 8, "series",                                          \
      "Replicated. The state of fewer evicted series takes little memory, and stays until it "     \
      "expires.")                                                                                  \
    X(owners_slice_series, uint32_t, 256, 1, 8, "series",                                          \
      "The labels of so many are read under one lock of the head.")                                \
    X(vacuum_group_series, uint32_t, 256, 1, 8, "series",                                          \
      "Replicated. A vacuum truncates so many under one lock of the head.")                        \
    X(vacuum_step_cost, uint32_t, 65536, 24, 512, "series",                                        \
      "Replicated. A step that visits so many takes about 5 ms. One that it changes counts "       \
      "several times.")                                                                            \
    /* ---- The index of a head ---- */                                                            \
    X(index_table_part_slots_max, uint32_t, 8192, 8, 64, "slots",                                  \
      "A larger part of a hash table is split, which moves 64 KiB in about 10 us.")                \
    X(index_values_batch_series_min, uint32_t, 8, 1, 4, "series",                                  \
      "The first batches of a label name are small, since one series may settle it.")              \
    X(index_bitmap_optimize_removals, uint32_t, 1024, 1, 8, "removals",                            \
      "A bitmap is compressed again after so many.")                                               \
    X(index_small_dictionary_values, uint32_t, 64, 0, 4, "values",                                 \
      "Names with no more values are always scanned, which takes only microseconds.")              \
    X(index_few_literals, uint32_t, 16, 0, 2, "literals",                                          \
      "A longer list may cost more to look up than to test against the candidates.")               \
    X(index_array_refs_max, uint32_t, 2048, 1, 8, "references",                                    \
      "Sets up to this size are faster as arrays than as bitmaps.")                                \
    X(index_radix_sort_items_min, uint32_t, 512, 2, 16, "items",                                   \
      "For fewer, merge sort is faster.")                                                          \
    X(index_scan_values_max, uint32_t, 64, 1, 8, "values",                                         \
      "Up to this number, scanning is faster than searching.")                                     \
    X(index_unsorted_values_max, uint32_t, 256, 0, 4, "values",                                    \
      "So many new values are scanned before their run is sorted again.")                          \
    X(index_repack_bytes_min, uint64_t, 4 << 10, 1, 256, "bytes",                                  \
      "Packing an index is not worth it for fewer bytes of removed series.")                       \
    /* ---- Writes ---- */                                                                         \
    X(ref_cache_evict_ms, int64_t, 1800000, 2000, 60000, "ms",                                     \
      "The cache forgets a series that was not sent for so long. Its labels are then sent once "   \
      "more.")                                                                                     \
    X(ref_cache_slots_min, uint32_t, 1024, 16, 64, "slots",                                        \
      "The first table of the cache, which then grows.")                                           \
    X(series_stager_kept_bytes, uint32_t, 4 << 20, 1, 4096, "bytes",                               \
      "After a far larger request than usual, its memory is not kept for the next one.")           \
    X(bulk_batch_kept_bytes, size_t, 4 << 20, 1, 4096, "bytes",                                    \
      "A batch of lines or spans that has held more does not keep its memory.")                    \
    X(push_compression_batch_series, uint32_t, 256, 1, 8, "series",                                \
      "The dictionary takes its lock once for so many.")                                           \
    X(push_batch_node_bytes, uint64_t, 64 << 10, 64, 4096, "bytes",                                \
      "With so much for each node, storing a batch takes several times as long as its messages "   \
      "and syncs.")                                                                                \
    X(push_frame_bytes, size_t, 1 << 20, 1, 4096, "bytes",                                         \
      "A frame takes no more pushes at this size, which bounds its buffer.")                       \
    X(push_abbreviation_misses_max, uint32_t, 6, 0, 2, "pushes",                                   \
      "After n abbreviated pushes in vain, 2^n - 1 are sent whole. This is the highest n.")        \
    X(message_compress_bytes_min, uint32_t, 4096, 16, 512, "bytes",                                \
      "Shorter messages mostly have samples without labels, which do not shrink.")                 \
    X(backfill_batch_bytes, size_t, 16 << 10, 1, 1024, "bytes",                                    \
      "With larger batches of old samples, some queries and new samples wait longer.")             \
    X(backfill_held_bytes_max, size_t, 16 << 20, 256, 16 << 10, "bytes",                           \
      "Bounds the memory of the pushes that wait. Further ones do not wait.")                      \
    X(bulk_queue_bytes_max, uint64_t, 2 << 20, 4 << 10, 64 << 10, "bytes",                         \
      "So much of lines or spans on the way into a log keeps the disk busy, and delays a sample "  \
      "by some milliseconds.")                                                                     \
    X(quota_request_needs_max, uint32_t, 1000, 1, 4, "needs",                                      \
      "Bounds one request for larger quotas.")                                                     \
    X(quota_round_limits_max, uint32_t, 200, 1, 4, "limits",                                       \
      "Bounds the work of one round that divides limits among the shards.")                        \
    X(owner_tenant_changes_bytes, size_t, 1 << 20, 1, 256, "bytes",                                \
      "Bounds the changes of a tenant's owners in one round. The next round finds the others.")    \
    X(owner_shard_changes_bytes, size_t, 1 << 20, 1, 256, "bytes",                                 \
      "Bounds one entry of the log. No tenant is added to changes of this size.")                  \
    X(span_metrics_push_samples, uint32_t, 100000, 8, 256, "samples",                              \
      "Bounds the memory of the pushes that are sent together.")                                   \
    /* ---- Raft and its log ---- */                                                               \
    X(raft_entry_bytes_max, size_t, 256 << 10, 64, 4096, "bytes",                                  \
      "Proposals share an entry up to this size. A larger one gets its own.")                      \
    X(raft_submit_entries_max, uint32_t, 64, 1, 4, "entries",                                      \
      "Bounds the arrays of one call of the library.")                                             \
    X(raft_kept_proposals_max, uint32_t, 4096, 1, 16, "proposals",                                 \
      "A larger queue is freed after a burst.")                                                    \
    X(raft_apply_bytes_max, uint64_t, 1 << 20, 1, 4096, "bytes",                                   \
      "A group applies so much before others get their turn.")                                     \
    X(raft_apply_turn_ms, uint64_t, 50, 0, 4, "ms",                                                \
      "Later in a turn, a group applies one entry in each step, so that heartbeats are not "       \
      "delayed.")                                                                                  \
    X(raft_cache_bytes_max, uint64_t, 1 << 20, 0, 4096, "bytes",                                   \
      "A leader keeps so much of its applied entries for members that are slightly behind.")       \
    X(raft_trailing_bytes_min, uint64_t, 1 << 20, 0, 4096, "bytes",                                \
      "So much stays before a checkpoint, so that the next leader can help members that are "      \
      "slightly behind.")                                                                          \
    X(raft_trailing_bytes_max, uint64_t, 64 << 20, 4096, 256 << 10, "bytes",                       \
      "So much stays while a connected member needs it, so that it does not fetch one "            \
      "checkpoint after another.")                                                                 \
    X(raft_backlog_turn_ms, uint64_t, 50, 1, 8, "ms",                                              \
      "One turn spends so long on the backlog, so that heartbeats are not delayed.")               \
    X(raft_borrowed_turns_max, int, 4, 1, 2, "turns",                                              \
      "A thread that has borrowed a loop has other work.")                                         \
    X(raft_writing_ms, uint64_t, 2000, 1, 256, "ms",                                               \
      "For so long after a write a loop expects more, and is not borrowed for reads.")             \
    X(raft_copied_payload_bytes_max, uint32_t, 1024, 0, 128, "bytes",                              \
      "Smaller payloads are copied, because they would keep their whole frame in memory.")         \
    X(raft_frame_bytes, size_t, 1 << 20, 256, 4096, "bytes",                                       \
      "A frame is sent at this size, which bounds its buffer. Only a larger entry makes a "        \
      "larger one.")                                                                               \
    X(raft_inflight_bytes, uint64_t, 4 << 20, 256, 16 << 10, "bytes",                              \
      "Bounds the entries on their way to one member.")                                            \
    X(raft_quiesce_after_ms, uint64_t, 300, 20, 200, "ms",                                         \
      "Quiescing and waking cost less than the two heartbeats of this time.")                      \
    X(raft_thrifty_ms, uint64_t, 1000, 10, 4000, "ms",                                             \
      "For so long, reads ask only the voters that were fastest.")                                 \
    X(raft_thrifty_wait_ms, uint64_t, 10, 1, 40, "ms",                                             \
      "A read waits so long for those before it asks the others.")                                 \
    X(wal_segment_bytes, uint32_t, 16 << 20, 16 << 10, 256 << 10, "bytes",                         \
      "Little is copied when the first segment is removed, and yet there are not thousands of "    \
      "files.")                                                                                    \
    X(wal_reserve_bytes, uint64_t, 1 << 20, 512, 16 << 10, "bytes",                                \
      "Disk space is reserved in these steps, so that few syncs change the size of the file.")     \
    X(wal_kept_batch_bytes, size_t, 4 << 20, 1, 4096, "bytes",                                     \
      "A batch keeps so much memory for the next one.")                                            \
    X(wal_spare_bytes, uint64_t, 32 << 20, 1 << 10, 64 << 10, "bytes",                             \
      "The segments may have as many bytes of deleted entries as of others, and this many more.")  \
    X(wal_move_bytes, size_t, 1 << 20, 1, 4096, "bytes",                                           \
      "Bounds the batches in which the entries of an old segment are written again.")              \
    X(wal_batch_bytes_max, size_t, 4 << 20, 1 << 10, 16 << 10, "bytes",                            \
      "The sync is a small part of the work for such a batch, and its copy in memory does not "    \
      "matter.")                                                                                   \
    X(raft_transport_batch_bytes, size_t, 256 << 10, 1, 4096, "bytes",                             \
      "Frames share a message up to this size. A larger one is sent alone.")                       \
    X(map_checkpoint_log_bytes, uint64_t, 4 << 20, 2 << 10, 32 << 10, "bytes",                     \
      "A longer log of the cluster map is cut by a checkpoint, which costs two syncs.")            \
    X(promotion_lag_entries_max, uint32_t, 1024, 4, 32, "entries",                                 \
      "A learner that lacks no more is promoted. Catching up with them delays writes by some "     \
      "milliseconds.")                                                                             \
    X(leader_transfers_max, uint32_t, 2, 1, 4, "transfers",                                        \
      "A shard briefly has no leader during a transfer, so few run at a time.")                    \
    X(wal_purge_interval_ms, int64_t, 3600000, 5000, 600000, "ms",                                 \
      "Deleted data leaves the log and the checkpoints this often, which rewrites them.")          \
    /* ---- Checkpoints and splits ---- */                                                         \
    X(checkpoint_samples_log_bytes_min, uint64_t, 16 << 20, 4 << 10, 64 << 10, "bytes",            \
      "A shorter log of recent samples is replayed too quickly to be worth an early checkpoint.")  \
    X(checkpoint_idle_ms, int64_t, 8000, 200, 4000, "ms",                                          \
      "A shard whose log has hardly grown for so long is idle.")                                   \
    X(checkpoint_idle_log_bytes_min, uint64_t, 4 << 20, 1 << 10, 16 << 10, "bytes",                \
      "A shorter log of an idle shard is not worth an early checkpoint.")                          \
    X(checkpoint_idle_again_ms, int64_t, 3600000, 2000, 60000, "ms",                               \
      "Senders may pause all the time, so being idle causes only one checkpoint in this time.")    \
    X(checkpoint_section_bytes, uint32_t, 1 << 20, 16, 1024, "bytes",                              \
      "A section ends with the item that reaches this size, which bounds the buffers.")            \
    X(checkpoint_index_part_bytes, size_t, 256 << 10, 1, 1024, "bytes",                            \
      "An index is written in such parts, which bounds the buffer.")                               \
    X(fragment_read_bytes, uint32_t, 32 << 10, 64, 4096, "bytes",                                  \
      "Small enough for the stack, and large enough that the system calls cost little.")           \
    X(fragment_growth_count, uint32_t, 32, 2, 16, "fragments",                                     \
      "Fragments become larger when the content is so many times their mean, which bounds their "  \
      "number.")                                                                                   \
    X(fetch_piece_bytes, size_t, 256 << 10, 1 << 10, 16 << 10, "bytes",                            \
      "A checkpoint travels in such messages, which bounds the buffers.")                          \
    X(split_ahead_series_min, uint32_t, 10000, 1, 16, "series",                                    \
      "A split copies a larger head ahead. A smaller one takes only some milliseconds.")           \
    X(split_ahead_samples_min, uint32_t, 10000000, 1, 1024, "samples",                             \
      "A split also copies a head with so many samples ahead.")                                    \
    X(split_removal_slice_series, uint32_t, 512, 1, 8, "series",                                   \
      "A copy of a head removes so many series of other keys together.")                           \
    X(split_copy_rounds_max, uint32_t, 4, 1, 3, "rounds",                                          \
      "Flushes and deletions void the copies of heads. After so many rounds the split goes on "    \
      "without them.")                                                                             \
    /* ---- Flushes ---- */                                                                        \
    X(flush_turn_ms, int64_t, 500, 1, 64, "ms",                                                    \
      "All shards have samples due at once. After so long, logs and traces get their turn.")       \
    X(flush_large_bytes, uint64_t, 100 << 20, 1024, 1 << 20, "bytes", \
      "Even the slowest store takes so much within the usual time of an upload.") \
    X(flush_due_samples, uint32_t, 2000000, 10, 1000, "samples",                                   \
      "So many old samples are flushed soon. Fewer wait, so that late samples do not make many "   \
      "small blocks.")                                                                             \
    X(flush_soon_ms, int64_t, 300000, 2000, 60000, "ms",                                           \
      "A tenth of flush_due_samples waits so long.")                                               \
    X(flush_quiet_ms, int64_t, 10000, 200, 4000, "ms",                                             \
      "Old samples stay in memory until hardly any have arrived for so long.")                     \
    X(flush_due_series_bytes, uint32_t, 1024, 16, 512, "bytes",                                    \
      "A backfill is flushed when a series takes several times the size of its labels.")           \
    X(flush_due_bytes, uint64_t, 128 << 20, 4 << 10, 256 << 10, "bytes",                           \
      "A backfill is flushed when the heads of all shards have enough for large blocks.")          \
    X(flush_pressure_samples_min, uint32_t, 200000, 10, 1000, "samples",                           \
      "Flushing fewer samples frees too little when memory is short.")                             \
    X(flush_large_head_bytes, uint64_t, 128 << 10, 1, 4096, "bytes",                               \
      "One thread flushes all larger heads of logs and traces, so that the allocator keeps only "  \
      "its buffers.")                                                                              \
    X(flush_serial_bytes, size_t, 128 << 10, 1, 4096, "bytes",                                     \
      "A larger flush of pushes takes much memory, so only one runs at a time in a shard.")        \
    X(flush_deferred_samples_max, uint32_t, 2000000, 256, 4096, "samples",                         \
      "Putting so many back takes a quarter of a second. Pushes with more wait until the flush "   \
      "has ended.")                                                                                \
    X(flush_uncounted_samples, uint32_t, 256, 1, 16, "samples",                                    \
      "Replicated. So many deferred samples of each series are free: the scrapes of a flush "      \
      "that takes an hour.")                                                                       \
    X(flush_cut_samples_min, uint32_t, 100000, 2, 64, "samples",                                   \
      "A flush is divided at the end of a block range if both parts have so many.")                \
    X(uploads_max, uint32_t, 1024, 8, 64, "uploads",                                               \
      "Replicated. A flush that keeps failing needs hours to announce so many. The oldest is "     \
      "forgotten.")                                                                                \
    /* ---- Writing blocks ---- */                                                                 \
    X(block_sample_page_bytes, size_t, 8 << 10, 64, 1024, "bytes",                                 \
      "The usual size of a page before compression. A query reads whole pages.")                   \
    X(block_sample_page_bytes_max, size_t, 64 << 10, 2 << 10, 8 << 10, "bytes",                    \
      "A page ends within a slice only at this size.")                                             \
    X(block_group_bytes_max, size_t, 2 << 20, 256, 16 << 10, "bytes",                              \
      "Bounds the memory of the series whose chunks are ordered together.")                        \
    X(block_group_chunks_max, uint32_t, 32768, 2, 64, "chunks",                                    \
      "Bounds the table of these chunks.")                                                         \
    X(block_timestamp_page_bytes, size_t, 4 << 10, 16, 512, "bytes",                               \
      "Pages of timestamps are written when they have this size on average.")                      \
    X(block_summary_samples_min, uint64_t, 960, 2, 64, "samples",                                  \
      "A shorter series is decoded in about the time that using a summary takes.")                 \
    X(block_summary_percent_max, uint32_t, 3, 10, 1000, "percent",                                 \
      "Summaries add at most this to a file. Further ones are left out.")                          \
    X(block_summary_page_bytes, size_t, 8 << 10, 16, 512, "bytes",                                 \
      "A page ends with the summary that reaches this size.")                                      \
    X(block_exemplar_page_bytes, size_t, 16 << 10, 16, 512, "bytes",                               \
      "A page ends with the series that reaches this size.")                                       \
    X(block_page_table_node_entries, uint32_t, 192, 8, 32, "entries",                              \
      "A node of the table of pages takes about 2 KiB.")                                           \
    X(block_page_table_root_entries, uint32_t, 48, 2, 8, "entries",                                \
      "The root is part of the header, which must stay small.")                                    \
    X(block_lookup_series, uint32_t, 256, 1, 8, "series",                                          \
      "The labels of so many are looked up in one call.")                                          \
    X(block_read_together_bytes, uint32_t, 1 << 20, 16, 4096, "bytes",                             \
      "Bounds the samples of the series that a writer reads together.")                            \
    X(block_series_part_bytes, uint32_t, 4 << 20, 64, 4096, "bytes",                               \
      "A larger series is read in parts, which bounds the memory.")                                \
    X(block_sort_run_series, uint32_t, 8192, 2, 16, "series",                                      \
      "The labels of so many are sorted in memory. Those of one metric could take as much as "     \
      "the head.")                                                                                 \
    X(btree_node_text_bytes, uint32_t, 4096, 16, 256, "bytes",                                     \
      "A node of an index is full when its texts take so much.")                                   \
    X(btree_root_leaf_bytes_max, uint32_t, 2048, 64, 256, "bytes",                                 \
      "A larger leaf does not become a root, because roots stay in memory.")                       \
    X(btree_leaf_labels_max, uint32_t, 4096, 4, 64, "labels",                                      \
      "A leaf of series is full with so many, since it has a column for each name.")               \
    X(block_spilled_postings, uint32_t, 1024, 1, 8, "series",                                      \
      "Postings are spilled in records of this size, which bounds their buffer.")                  \
    X(block_index_copy_pairs_max, uint32_t, 1 << 18, 1, 32, "pairs",                               \
      "An index is copied only if the times of its pairs fit into 6 MiB.")                         \
    X(block_index_memory_bytes, size_t, 32 << 20, 4 << 10, 1 << 20, "bytes",                       \
      "The writer of an index spills what exceeds this, unless its caller has a limit.")           \
    X(file_write_bytes, size_t, 1 << 20, 512, 16 << 10, "bytes",                                   \
      "The buffer of a file, with which the system calls cost little.")                            \
    X(log_chunk_bytes, size_t, 2 << 20, 1 << 10, 64 << 10, "bytes",                                \
      "Writers end a chunk at this size. Larger ones are hardly denser.")                          \
    X(log_field_lines_min, uint32_t, 128, 2, 16, "lines",                                          \
      "Fewer lines are parsed about as fast as columns of their fields are read.")                 \
    X(log_template_values_min, uint32_t, 8, 1, 4, "values",                                        \
      "For fewer, the sections of templates cost more than they save.")                            \
    X(log_filter_chunks_max, uint32_t, 256, 1, 4, "chunks",                                        \
      "A pair that all chunks of a Bloom filter have takes so many items of one page.")            \
    X(log_indexed_chunk_bytes_min, size_t, 32 << 10, 1, 1024, "bytes",                             \
      "A smaller chunk is read about as fast as the pages of a filter.")                           \
    X(trace_filter_chunks_max, uint32_t, 256, 1, 4, "chunks",                                      \
      "A value that all chunks of a Bloom filter have takes so many items of one page.")           \
    X(trace_chunk_spans, uint32_t, 8192, 2, 64, "spans",                                           \
      "Dictionaries need many rows to pay off, but a lookup by id decodes all of them.")           \
    /* ---- Compactions ---- */                                                                    \
    X(compaction_waiting_blocks_max, uint32_t, 16, 8, 12, "blocks",                                \
      "With more in a range, the small ones are merged. Heads create twelve blocks a day.")        \
    X(compaction_large_block_bytes, uint64_t, 1 << 20, 1 << 10, 16 << 10, "bytes",                 \
      "A larger block of logs or traces is only merged into one of the next size tier.")           \
    X(compaction_tier_bytes_max, uint64_t, 256 << 20, 32 << 10, 1 << 20, "bytes",                  \
      "The highest tier, so that erasing a line does not rewrite gigabytes.")                      \
    X(compaction_late_wait_ms, int64_t, 43200000, 5000, 3600000, "ms",                             \
      "Blocks that span several ranges are collected for so long, since some samples may always "  \
      "be late.")                                                                                  \
    X(compaction_erase_wait_ms, int64_t, 3600000, 2000, 600000, "ms",                              \
      "Deletions often come in groups. Those within this time are erased together.")               \
    X(compaction_shared_wait_ms, int64_t, 600000, 1000, 60000, "ms",                               \
      "Splits often follow each other, so a shared block is rewritten this long after the last.")  \
    X(compaction_block_bytes_max, uint64_t, INT64_C(16) << 30, 16 << 10, 1 << 20, "bytes",         \
      "No merge creates a larger block, which bounds the time and space of one job.")              \
    X(compaction_merge_blocks_max, uint32_t, 64, 2, 8, "blocks",                                   \
      "Each source of a merge is an open file and a cursor with some pages.")                      \
    X(compaction_check_ms, int64_t, 30000, 3000, 20000, "ms",                                      \
      "A shard without work is checked this often. Heads create blocks every two hours.")          \
    X(compaction_erase_now_bytes, size_t, 1 << 20, 20, 1024, "bytes",                              \
      "Tombstones with so many ids do not wait for others, because each query copies them.")       \
    X(compaction_small_job_bytes, uint64_t, 256 << 10, 1 << 10, 16 << 10, "bytes",                 \
      "A smaller job takes longer to store than to merge, so several run at once and share "       \
      "their syncs.")                                                                              \
    X(compaction_memory_bytes_max, uint64_t, 64 << 20, 64 << 10, 4 << 20, "bytes",                 \
      "A job would not be faster with more memory, whatever the size of its blocks.")              \
    X(compaction_own_ranges_max, uint32_t, 64, 1, 4, "ranges",                                     \
      "With more block ranges, sparse neighbours share a block. One sample in each since 1970 "    \
      "would give 1,500.")                                                                         \
    X(compaction_pass_blocks_max, uint32_t, 16, 1, 3, "blocks",                                    \
      "Bounds the buffers of one pass over the sources.")                                          \
    /* ---- Manifests, garbage collection and repair ---- */                                       \
    X(manifest_chain_ms, int64_t, 86400000, 5000, 3600000, "ms",                                   \
      "A chain is at most this old, so that no lifecycle rule of a bucket reaches it.")            \
    X(manifest_tombstone_chain_ms, int64_t, 600000, 1000, 60000, "ms",                             \
      "A chain ends this long after a tombstone has gone, because that may have personal data.")   \
    X(manifest_deltas_min, uint32_t, 32, 1, 8, "deltas",                                           \
      "A small catalog gets at least so many for each snapshot, which saves requests.")            \
    X(manifest_follower_gap_max, uint32_t, 8, 1, 3, "manifests",                                   \
      "A follower that has missed no more fills their numbers with empty deltas.")                 \
    X(manifest_prune_turn_ms, int64_t, 1000, 1, 128, "ms",                                         \
      "One step deletes old manifests for so long, while other shards wait.")                      \
    X(manifest_chain_max, uint32_t, 1000, 3, 16, "manifests",                                      \
      "An attach reads all manifests of a chain.")                                                 \
    X(manifest_fetches_max, uint32_t, 32, 1, 4, "manifests",                                       \
      "So many of a chain are fetched at the same time.")                                          \
    X(gc_batch_blocks, uint32_t, 1000, 1, 8, "blocks",                                             \
      "After so many, other shards get their turn.")                                               \
    X(gc_batch_ms, int64_t, 1000, 1, 128, "ms",                                                    \
      "After so long, other shards get their turn.")                                               \
    X(archive_period_ms, int64_t, 1800000, 5000, 120000, "ms",                                     \
      "Labels are archived twice in a period, which at 15 s costs a sixtieth of them for each "    \
      "sample.")                                                                                   \
    X(archive_tail_ms, int64_t, 360000, 1, 20000, "ms",                                            \
      "A replay brings the items of this time first: a minute, and what its queries look back.")   \
    X(archive_section_bytes, size_t, 4 << 20, 1, 4096, "bytes",                                    \
      "So much of a segment is compressed at once, and replayed before it waits for the shards.")  \
    X(archive_backlog_bytes_max, uint64_t, 64 << 20, 64 << 10, 1 << 20, "bytes",                   \
      "An ingester keeps so many records of a signal while the store is away: five minutes of a "  \
      "million series. An eighth of it is uploaded without waiting for the interval.")             \
    X(sweep_suspects_max, uint32_t, 100, 1, 4, "blocks",                                           \
      "So many that a listing lacks are looked up one by one, since they may be newer than it.")   \
    X(sweep_interval_ms, int64_t, 600000, 10000, 300000, "ms",                                     \
      "A sweep lists the whole store, which costs requests.")                                      \
    X(mover_piece_bytes, uint64_t, 4 << 20, 1 << 10, 16 << 10, "bytes",                            \
      "Each piece of a copy is one request to a bucket, and two are in memory.")                   \
    X(upload_part_bytes, size_t, 16 << 20, 5 << 20, 8 << 20, "bytes",                              \
      "A larger object is uploaded in parts, each of which is held in memory. S3 requires 5 "      \
      "MiB.")                                                                                      \
    X(peerstore_list_page_blocks, size_t, 10000, 2, 16, "blocks",                                  \
      "Bounds one response to a listing.")                                                         \
    X(repair_new_block_ms, int64_t, 60000, 2000, 30000, "ms",                                      \
      "A flush waits only for a quorum. The other replicas have this long to copy its block.")     \
    X(repair_listing_ms, int64_t, 600000, 5000, 120000, "ms",                                      \
      "The folder of blocks is listed at least this often, to find what has vanished.")            \
    X(scrub_cycle_ms, int64_t, 604800000, 20000, 3600000, "ms",                                    \
      "Each block is verified once in this time, unless that exceeds the rate of repair.")         \
    X(restore_group_blocks_max, uint32_t, 64, 1, 4, "blocks",                                      \
      "A thread of a restore reads so many at once.")                                              \
    X(kv_response_bytes, size_t, 4 << 20, 1, 256, "bytes",                                         \
      "Bounds the values in one response to a listing.")                                           \
    /* ---- Reading blocks ---- */                                                                 \
    X(block_tail_bytes, uint64_t, 12 << 10, 128, 1024, "bytes",                                    \
      "So much of the end is read at once. As a rule it has the whole header.")                    \
    X(open_blocks_max, uint32_t, 16384, 1, 8, "blocks",                                            \
      "Unused blocks are closed while more are open.")                                             \
    X(page_request_bytes_max, uint64_t, 2 << 20, 128, 4096, "bytes",                               \
      "Pages are read together up to this size. Each thread that prefetches holds one request.")   \
    X(page_local_gap_bytes_max, uint64_t, 1 << 10, 0, 128, "bytes",                                \
      "Pages of a file are read together if no more lies between them.")                           \
    X(page_remote_gap_bytes_max, uint64_t, 16 << 10, 0, 512, "bytes",                              \
      "A request to a bucket costs more than transferring a gap of this size.")                    \
    X(page_local_prefetch_bytes, uint64_t, 256 << 10, 128, 4096, "bytes",                          \
      "Bounds what is read ahead in a file.")                                                      \
    X(page_remote_prefetch_bytes, uint64_t, 4 << 20, 512, 16 << 10, "bytes",                       \
      "Bounds what is read ahead in a bucket, whose latency is far higher.")                       \
    X(prefetch_buffer_bytes_max, uint64_t, 128 << 20, 256, 64 << 10, "bytes",                      \
      "A query fetches so much at once. The transfer then takes far longer than a round trip.")    \
    X(prefetch_series_max, uint32_t, 65536, 1, 64, "series",                                       \
      "Bounds the series whose pages a query locates at once.")                                    \
    X(block_verify_read_bytes, uint64_t, 1 << 20, 256, 4096, "bytes",                              \
      "A verification reads so much at once, which saves requests.")                               \
    X(btree_prefetch_pages_max, uint32_t, 256, 1, 4, "pages",                                      \
      "Bounds the nodes of an index that are read ahead.")                                         \
    X(postings_ahead_pairs_max, uint32_t, 16384, 1, 8, "pairs",                                    \
      "Bounds the search for postings to read ahead.")                                             \
    X(range_insertion_sort_max, uint32_t, 96, 1, 4, "items",                                       \
      "For so few, calling a comparison takes longer than moving them.")                           \
    X(range_radix_sort_min, uint32_t, 128, 4, 16, "items",                                         \
      "For fewer, qsort() is faster.")                                                             \
    X(page_conversion_uses, uint32_t, 3, 1, 2, "uses",                                             \
      "A page that so many selections have read is worth converting to a faster form.")            \
    X(block_read_kept_times_bytes, uint32_t, 32 << 20, 64, 4096, "bytes",                          \
      "Series share timestamps, so a reader keeps so much of them between reads.")                 \
    /* ---- Queries ---- */                                                                        \
    X(merge_kept_hashes_max, size_t, 174762, 1, 16, "series",                                      \
      "Their hashes take 2 MiB, and are not charged. The merge gets further ones from the "        \
      "blocks again.")                                                                             \
    X(merge_hash_batch_series, uint32_t, 256, 1, 8, "series",                                      \
      "A cursor gets the hashes of so many at once.")                                              \
    X(merge_filter_series_min, uint32_t, 16, 1, 4, "series",                                       \
      "A group gets a filter when so many more of its series were in one input than in several.")  \
    X(merge_kept_times_bytes, uint32_t, 32 << 20, 64, 4096, "bytes",                               \
      "Series share merged timestamps, so a reader keeps so much of them between reads.")          \
    X(merge_idle_reads_max, uint32_t, 64, 1, 4, "reads",                                           \
      "An input is released after so many that did not need it.")                                  \
    X(merge_ahead_samples, size_t, 512 << 10, 4, 256, "samples",                                   \
      "So many are read ahead, and still stay in the processor's cache.")                          \
    X(merge_announced_series_max, uint32_t, 1024, 1, 8, "series",                                  \
      "Bounds the hint with which an input reads ahead.")                                          \
    X(query_read_samples, uint32_t, 65536, 4, 256, "samples",                                      \
      "The samples of one read stay in the second level of the cache until they are used.")        \
    X(remote_read_ahead_series_bytes, uint64_t, 16 << 10, 16, 4096, "bytes",                       \
      "A series of this size takes about as long to read as a round trip.")                        \
    X(query_batch_samples, uint64_t, 1 << 21, 64, 4096, "samples",                                 \
      "Batches grow up to so many, as if each series spanned the whole range.")                    \
    X(query_batch_series_min, uint32_t, 32, 1, 4, "series",                                        \
      "So many spread the cost of a read.")                                                        \
    X(query_batch_points, uint32_t, 262144, 4, 256, "points",                                      \
      "A batch of long rows with so many fits into the cache.")                                    \
    X(pushdown_broadcast_rows_max, uint32_t, 2048, 1, 8, "rows",                                   \
      "Each ingester hashes the labels of all broadcast rows, however few series it has.")         \
    X(read_joined_series_max, uint32_t, 128, 1, 8, "series",                                       \
      "For no more, a node gets one request for all its shards. Each shard then decodes the "      \
      "whole response.")                                                                           \
    X(read_listed_series_max, uint32_t, 1024, 1, 8, "series",                                      \
      "Bounds one request. The rest is requested when these have arrived.")                        \
    X(read_served_series_max, uint32_t, 1024, 1, 8, "series",                                      \
      "Bounds what an ingester reads at once, even if more were requested.")                       \
    X(read_message_samples, size_t, 2 << 20, 8, 512, "samples",                                    \
      "Bounds one message, unless a single series has more.")                                      \
    X(read_message_bytes, size_t, 1 << 20, 32, 2048, "bytes",                                      \
      "Results and parts of an index are sent at this size, which bounds their buffer.")           \
    X(read_small_cursor_entries, uint32_t, 256, 0, 8, "entries",                                   \
      "A cursor with no more is opened with a single message.")                                    \
    X(read_queue_bytes_max, size_t, 8 << 20, 256, 16 << 10, "bytes",                               \
      "So much may wait for a slow client, beside one message.")                                   \
    X(read_arrivals, uint32_t, 256, 1, 4, "reads",                                                 \
      "So many with several requests are remembered. One that is forgotten is confirmed again.")   \
    X(read_hedge_ms, int64_t, 250, 2, 128, "ms",                                                   \
      "A node is slow only if it also takes this much longer than another, so short queries "      \
      "have no hedge.")                                                                            \
    X(read_follower_timeout_ms, int64_t, 200, 10, 128, "ms",                                       \
      "A follower has so long to confirm a read and catch up. Then the caller tries the leader.")  \
    X(response_flush_bytes, uint32_t, 128 << 10, 4 << 10, 64 << 10, "bytes",                       \
      "A longer response is streamed, which bounds its buffer.")                                   \
    X(series_insertion_sort_max, uint32_t, 48, 1, 4, "series",                                     \
      "Sorting by keys takes as long for so few as for some hundred.")                             \
    X(tombstone_ids_max, size_t, 16384, 4, 64, "ids",                                              \
      "Bounds one tombstone, and so one entry of a log, to 320 KiB.")                              \
    X(deletion_ids_preferred_max, uint32_t, 100000, 1, 16, "lines",                                \
      "With more matches, a tombstone with the query costs readers less than one with the ids.")   \
    X(match_record_ids_max, size_t, 4096, 1, 8, "ids",                                             \
      "Bounds one record of the matches of a deletion.")                                           \
    X(log_record_bytes, size_t, 128 << 10, 16, 512, "bytes",                                       \
      "A record of partial aggregates ends at this size, which bounds its buffer.")                \
    X(log_head_indexed_pushes_min, size_t, 32, 1, 4, "pushes",                                     \
      "Fewer pushes share too few streams to be worth an index.")                                  \
    X(log_head_filter_bytes, size_t, 256 << 10, 4, 1024, "bytes",                                  \
      "Pushes of this size share a text index, and are read together if it matches.")              \
    X(log_scan_first_part_bytes, size_t, 256 << 10, 256, 4096, "bytes",                            \
      "The first part is small, because a query with a limit may need no other.")                  \
    X(log_scan_part_bytes_max, size_t, 4 << 20, 4096, 16 << 10, "bytes",                           \
      "Parts double up to this size, which is worth a thread.")                                    \
    X(log_scan_part_entries_max, size_t, 1 << 19, 4, 256, "lines",                                 \
      "Bounds the tables that find the duplicates of a part.")                                     \
    X(trace_scan_first_part_spans, uint32_t, 2048, 1, 16, "spans",                                 \
      "The newest part of a head is small, for searches that end early.")                          \
    X(trace_scan_part_spans_max, uint32_t, 32768, 16, 64, "spans",                                 \
      "Later parts grow, because a push is decoded for each part that owns one of its traces.")
/* clang-format on */

#endif
