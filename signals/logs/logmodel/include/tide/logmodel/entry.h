/* Log entries, in Loki's data model. A stream is a label set. An entry belongs to a stream, and has
 * a timestamp in nanoseconds, a line and structured metadata. Entries that are equal in all four
 * count once. Entries of a stream with the same timestamp keep the order in which they arrived. */
#ifndef TIDE_LOGMODEL_ENTRY_H
#define TIDE_LOGMODEL_ENTRY_H

#include "tide/base/units.h"
#include "tide/labels/labels.h"
#include "tide/predicate/predicate.h"

/* No tenant's limit on an entry, its line and metadata together, can be higher. */
#define TIDE_LOGS_ENTRY_BYTES_MAX ((size_t)4 << 20)

/* Timestamps are not negative, so this rounds down. The catalog and retention use milliseconds. */
static inline int64_t tide_logs_ms(int64_t time_ns)
{
    return time_ns / TIDE_NS_PER_MS;
}

/* Everything is borrowed. */
struct tide_logs_entry {
    int64_t time_ns;        /* Since the Unix epoch; not negative. */
    struct tide_slice line; /* Any bytes. */
    /* Packed structured metadata: pairs sorted by name, without repeated or empty names, each as
     * two length-prefixed texts (tide_buf_bytes()). Values may be empty. No pairs: no bytes. */
    struct tide_slice metadata;
};

/* The name of the structured metadata that has the level. */
#define TIDE_LOGS_LEVEL "detected_level"

/* The name of a pair of metadata that tells equal events apart, so that they are not taken for a
 * retry. Queries do not see it. No sender can use this name, and it sorts before all that they can.
 */
#define TIDE_LOGS_EVENT_ID "#"

static inline bool tide_logs_is_event_id(struct tide_slice name)
{
    return name.len == 1 && name.ptr[0] == TIDE_LOGS_EVENT_ID[0];
}

/* Reads the next pair of packed metadata. Returns false at the end, or if the bytes are invalid. */
static inline bool tide_logs_metadata_next(struct tide_reader *reader, struct tide_label *out)
{
    if (reader->rest.len == 0)
        return false;
    out->name = tide_get_bytes(reader);
    out->value = tide_get_bytes(reader);
    return !reader->failed;
}

/* Gets the value of a name in packed metadata. Returns false if it is not there. */
bool tide_logs_metadata_get(struct tide_slice metadata, struct tide_slice name,
                            struct tide_slice *out);

/* Entries of one stream in columns, in ascending order of time. Everything is borrowed. */
struct tide_logs_batch {
    struct tide_labels stream;
    /* Entries of a stream with equal timestamps arrived in the order of this number, and within a
     * batch in the order of their rows. */
    uint64_t sequence;
    size_t count;
    const int64_t *times_ns;
    /* Line i is lines[line_offsets[i]] up to lines[line_offsets[i + 1] - 2]. The byte after each
     * line is a newline, so a filter can search all lines at once. NULL if they were not read. */
    const uint8_t *lines;
    const uint32_t *line_offsets; /* count + 1 of them, also if `lines` is NULL. */
    /* The packed metadata of entry i is metadata[metadata_offsets[i]] up to the next offset. Both
     * are NULL if no entry has any, or if it was not read. */
    const uint8_t *metadata;
    const uint32_t *metadata_offsets;
    uint32_t key; /* Decides the shard of the stream. Only the scans of a source set it. */
    /* Both are NULL unless the hints allow groups. If they are set, lines and metadata were not
     * read. Entry i is then, for the query, the same as entry groups[i] of `representatives`, which
     * has neither a stream nor times. Its sequence is not 0, and differs from that of all other
     * representatives that this thread gets in the scan. */
    const uint16_t *groups;
    const struct tide_logs_batch *representatives;
    /* Set if there are groups, and the hints have steps. Entry i then stands for counts[i] entries
     * of its group and its step, and line_offsets is NULL. */
    const uint32_t *counts;
    /* With groups, this may be set. Unless values[i] is NaN, entry i has it in the place of the
     * value that its representative gives for the name with `convert` in the hints. */
    const double *values;
    /* If this is set, a query skips the entries i without selected[i]. They cannot satisfy the
     * predicate of the hints, or they are a case of the next field. */
    const bool *selected;
    /* With groups, this is set if the columns do not suffice for some entries. Their
     * representatives are not selected. This batch has them with their lines and metadata, and
     * selects no others. Without counts, it has the same rows. It has neither a stream nor a
     * sequence. */
    const struct tide_logs_batch *undecided;
};

/* A query that needs more labels gets no groups, because it would seldom have few. */
#define TIDE_LOGS_GROUP_NAMES_MAX 8u

/* TIDE_LOGS_PADDING bytes after the last line of a batch may be read, for vector instructions. */
#define TIDE_LOGS_PADDING 64u

static inline size_t tide_logs_line_bytes(const struct tide_logs_batch *batch, size_t i)
{
    return batch->line_offsets[i + 1] - batch->line_offsets[i] - 1;
}

/* Returns entry i. What was not read is empty. */
struct tide_logs_entry tide_logs_batch_entry(const struct tide_logs_batch *batch, size_t i);

/* Return the hash of a stream, and with it that of an entry, for its id (tide/signal/item_ids.h).
 * Tombstones store it, so it must never change. */
uint64_t tide_logs_stream_hash(struct tide_labels stream);
uint64_t tide_logs_entry_hash(const struct tide_logs_entry *entry, uint64_t stream_hash);

/* Receives a batch, which is borrowed during the call. An error ends the read. */
typedef enum tide_err (*tide_logs_batch_sink)(void *context, const struct tide_logs_batch *batch);

/* The parsers json and logfmt of LogQL, as bits. Chunks store them. */
enum tide_logs_parser { TIDE_LOGS_JSON = 1, TIDE_LOGS_LOGFMT = 2 };

/* The source of a leaf in a predicate on entries. All values are texts, and `accepts` gets a struct
 * tide_slice. A source may also be a set of tide_logs_parser. It is then the field of the leaf's
 * name that one of these finds in the line, without its escapes. */
enum tide_logs_field {
    /* Goes with one parser, which has the name as its argument. The name is then one key. */
    TIDE_LOGS_FIELD_BY_KEY = 4,
    TIDE_LOGS_FIELD_PARSED = 8, /* Any value that a parser takes from the line. It has no name. */
    TIDE_LOGS_FIELD_LINE = 16,  /* It has no name, and is only for TIDE_PREDICATE_CONTAINS. */
    TIDE_LOGS_FIELD_STREAM = 32,
    TIDE_LOGS_FIELD_METADATA = 64
};

/* What a query that allows groups does with a name. */
struct tide_logs_name_use {
    /* Unless this is NaN, it only compares the label with this number. */
    double threshold;
    /* If this is set, it only takes the label for the value of an entry. This function converts it,
     * or returns false. At most one name has it. Threads: any. */
    bool (*convert)(const void *context, struct tide_slice text, double *out);
    const void *context;
    unsigned keyed_by; /* The parsers that have the name as an argument. */
    bool is_no_field;  /* No parser looks for it in lines. */
    /* It does not matter what logfmt finds under the name if the line is an object with such a
     * field, or if the stream or the metadata has it. */
    bool is_final;
};

/* What a query needs of the entries. A reader may use it to skip work, and may also ignore it: the
 * query applies its filters to all entries that it gets. Everything is borrowed. */
struct tide_logs_hints {
    bool needs_lines;      /* False: their lengths suffice. */
    bool needs_only_times; /* Not even those are needed: line_offsets may be NULL. */
    /* If this is false, only the metadata with one of the following names is needed. */
    bool needs_all_metadata;
    const struct tide_slice *metadata_names;
    size_t metadata_name_count;
    /* Each entry of the result satisfies it. May be NULL. */
    const struct tide_predicate *predicate;
    /* Batches may have groups. Of a line, the query needs only its length, and the fields with
     * metadata_names that these parsers find. The names are sorted. */
    bool allows_groups;
    unsigned parsers;
    const struct tide_logs_name_use *uses; /* NULL, or one for each of metadata_names. */
    /* If this is set, the query only counts entries in steps of time. It returns the first time
     * after the step of a selected entry. Threads: any. */
    int64_t (*step_end_ns)(const void *steps, int64_t time_ns);
    const void *steps;
};

#define TIDE_LOGS_HINTS_NONE                                                                       \
    ((struct tide_logs_hints){.needs_lines = true, .needs_all_metadata = true})

/* A query appends this to the name of metadata or of a field that the stream has as a label. */
#define TIDE_LOGS_EXTRACTED "_extracted"

/* Returns whether a query may need the metadata of a stream's entries. If not, batches may lack it.
 */
bool tide_logs_hints_need_metadata(const struct tide_logs_hints *hints, struct tide_labels stream);

#endif
