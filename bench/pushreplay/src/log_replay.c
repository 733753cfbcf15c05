/* The recorded files are those of one machine. A multiple has more machines, and each pushes a
 * stream for each file, as its agent would.
 *
 * Think of a file as repeated without end. If a stream has n lines, machine m sends those from
 * m * n on. So two machines share no line until the whole file has been used. Time is divided into
 * rounds, in each of which every machine sends one push. */
#include "tide/pushreplay/push_replay.h"

#include "text_variation_private.h"
#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/map.h"
#include "tide/codec/protobuf_writer.h"

#include <math.h>
#include <stdio.h>

#define NS_PER_S INT64_C(1000000000)
/* Agents send up to 1 MiB, and less if their timer ends a batch first. */
#define PUSH_BYTES 262144.0
/* Beyond this number of streams, the machines log more instead. */
#define STREAMS_MAX 100000.0
/* A short replay of a quiet file has fewer machines, rather than streams that are nearly empty. */
#define STREAM_LINES_MIN 100.0
/* The lines of a stream are at least this far apart, so that none is a duplicate. */
#define LINE_GAP_NS_MIN 1000.0
/* Limits lines and rounds, so that their product fits into 64 bits. */
#define COUNT_MAX 4e9

/* The fields of Loki's PushRequest. */
enum { PUSH_STREAM = 1, STREAM_LABELS = 1, STREAM_ENTRY = 2, ENTRY_TIME = 1, ENTRY_LINE = 2 };
enum { TIME_SECONDS = 1, TIME_NANOSECONDS = 2 };

struct file_replay {
    const struct tide_recorded_log *log;
    const uint32_t *offsets; /* Each line begins here, and a last offset ends the last line. */
    uint64_t stream_lines;
};

struct log_replay {
    struct tide_push_replay_options options;
    struct file_replay *files;
    size_t file_count;
    uint64_t machine_count, round_count;
};

static uint64_t random_bits(const struct log_replay *replay, uint64_t a, uint64_t b)
{
    const uint64_t key[2] = {a, b};

    return tide_hash64(TIDE_MAP_KEY(key), replay->options.seed);
}

/* Appends line number `position` of the endlessly repeated file. */
static void add_entry(const struct log_replay *replay, const struct file_replay *file,
                      uint64_t position, int64_t time_ns, struct tide_buf *out)
{
    const uint64_t repetition = position / file->log->line_count;
    const uint32_t *offset = &file->offsets[position % file->log->line_count];
    const struct tide_slice line = {file->log->lines.ptr + offset[0], offset[1] - offset[0] - 1};
    const size_t entry = tide_protobuf_begin(out, STREAM_ENTRY);
    const size_t time = tide_protobuf_begin(out, ENTRY_TIME);

    tide_protobuf_uvarint(out, TIME_SECONDS, (uint64_t)(time_ns / NS_PER_S));
    tide_protobuf_uvarint(out, TIME_NANOSECONDS, (uint64_t)(time_ns % NS_PER_S));
    tide_protobuf_end(out, time);
    tide_protobuf_bytes(out, ENTRY_LINE, line);
    /* The key is the same for all files, so that an ID that two of them share stays shared. */
    if (repetition > 0 && !out->failed)
        tide__text_vary(out->ptr + out->len - line.len, line.len,
                        random_bits(replay, UINT64_MAX, repetition));
    tide_protobuf_end(out, entry);
}

/* Appends the lines that a machine has of a file in a round, and returns their number. */
static uint64_t add_stream(const struct log_replay *replay, size_t file_index, uint64_t machine,
                           uint64_t round, struct tide_buf *out)
{
    const struct tide_push_replay_options *options = &replay->options;
    const struct file_replay *file = &replay->files[file_index];
    const uint64_t first = file->stream_lines * round / replay->round_count;
    const uint64_t end = file->stream_lines * (round + 1) / replay->round_count;
    const uint64_t gap_ns = (uint64_t)(options->end_ns - options->start_ns) / file->stream_lines;
    char labels[128 + TIDE_RECORDED_LOG_NAME_BYTES_MAX];
    size_t stream;

    TIDE_ASSERT(gap_ns > 0);
    if (first == end)
        return 0;
    (void)snprintf(labels, sizeof(labels),
                   "{cluster=\"bench-%llu\", file=\"%zu\", host=\"host-%06llu\", "
                   "service_name=\"%.*s\"}",
                   (unsigned long long)options->seed, file_index, (unsigned long long)machine,
                   TIDE_SLICE_ARGS(file->log->name));
    stream = tide_protobuf_begin(out, PUSH_STREAM);
    tide_protobuf_bytes(out, STREAM_LABELS, tide_slice_str(labels));
    for (uint64_t i = first; i < end; i++) {
        const uint64_t position = machine * file->stream_lines + i;
        /* Evenly spaced times would take no space at all. */
        const uint64_t jitter_ns = random_bits(replay, file_index, position) % gap_ns;

        add_entry(replay, file, position, options->start_ns + (int64_t)(i * gap_ns + jitter_ns),
                  out);
    }
    tide_protobuf_end(out, stream);
    return end - first;
}

static uint64_t make_push(const void *state, uint64_t push, struct tide_buf *out)
{
    const struct log_replay *replay = state;
    uint64_t lines = 0;

    TIDE_ASSERT(push < replay->machine_count * replay->round_count);
    for (size_t i = 0; i < replay->file_count; i++)
        lines +=
            add_stream(replay, i, push % replay->machine_count, push / replay->machine_count, out);
    return lines;
}

/* ---- Planning ---- */

static const uint32_t *find_lines(const struct tide_recorded_log *log, struct tide_arena *arena)
{
    uint32_t *offsets = tide_arena_new_array(arena, log->line_count + 1, sizeof(*offsets));
    size_t count = 0;

    if (offsets == NULL)
        return NULL;
    for (size_t i = 0; i < log->lines.len; i++)
        if (log->lines.ptr[i] == '\n')
            offsets[++count] = (uint32_t)i + 1;
    TIDE_ASSERT(count == log->line_count);
    return offsets;
}

/* Returns how many lines of a file all machines send together. */
static double lines_wanted(const struct tide_recorded_log *log,
                           const struct tide_push_replay_options *options)
{
    const double seconds = (double)(options->end_ns - options->start_ns) / 1e9;
    const double bytes = log->bytes_per_s * options->multiple * seconds;

    return bytes / (double)log->lines.len * (double)log->line_count;
}

static uint64_t count_machines(const struct tide_recording *recording,
                               const struct tide_push_replay_options *options)
{
    double lines = 0;
    double streams_max;

    for (size_t i = 0; i < recording->log_count; i++)
        lines += lines_wanted(&recording->logs[i], options);
    streams_max = fmin(STREAMS_MAX, lines / STREAM_LINES_MIN);
    return (uint64_t)fmax(
        1, fmin(ceil(options->multiple), streams_max / (double)recording->log_count));
}

/* Returns the bytes of the first `count` lines of the endlessly repeated file. */
static uint64_t bytes_of(const struct file_replay *file, uint64_t count)
{
    return count / file->log->line_count * file->log->lines.len +
           file->offsets[count % file->log->line_count];
}

static enum tide_err too_large(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_LIMIT,
                         "that is too many lines for this time: choose a smaller multiple");
}

enum tide_err tide_log_replay_init(const struct tide_recording *recording,
                                   const struct tide_push_replay_options *options,
                                   struct tide_arena *arena, struct tide_push_replay *out,
                                   struct tide_diag *diag)
{
    const double duration_ns = (double)(options->end_ns - options->start_ns);
    const uint64_t machines = count_machines(recording, options);
    struct log_replay *replay = tide_arena_new_array(arena, 1, sizeof(*replay));
    struct file_replay *files = tide_arena_new_array(arena, recording->log_count, sizeof(*files));
    uint64_t line_count = 0, byte_count = 0;
    double rounds, longest_stream = 1;

    TIDE_ASSERT(recording->log_count > 0);
    if (replay == NULL || files == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < recording->log_count; i++) {
        const struct tide_recorded_log *log = &recording->logs[i];
        const double lines = fmax(1, round(lines_wanted(log, options) / (double)machines));

        if (lines > COUNT_MAX || lines > duration_ns / LINE_GAP_NS_MIN)
            return too_large(diag);
        files[i] = (struct file_replay){log, find_lines(log, arena), (uint64_t)lines};
        if (files[i].offsets == NULL)
            return TIDE_ERR_NO_MEMORY;
        line_count += machines * files[i].stream_lines;
        byte_count += bytes_of(&files[i], machines * files[i].stream_lines);
        longest_stream = fmax(longest_stream, lines);
    }
    rounds = ceil((double)byte_count / (double)machines / PUSH_BYTES);
    if (options->batch_wait_ns > 0)
        rounds = fmax(rounds, ceil(duration_ns / (double)options->batch_wait_ns));
    rounds = fmin(rounds, longest_stream); /* No push is empty. */
    *replay =
        (struct log_replay){*options, files, recording->log_count, machines, (uint64_t)rounds};
    *out = (struct tide_push_replay){.path = "/loki/api/v1/push",
                                     .push_count = machines * replay->round_count,
                                     .item_count = line_count,
                                     .byte_count = byte_count,
                                     .sender_count = machines,
                                     .earliest_ns = options->start_ns,
                                     .state = replay,
                                     .make_push = make_push};
    return TIDE_OK;
}
