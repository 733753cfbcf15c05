/* The metadata of a scrape. It follows the series through metric_relabel_configs: a family gets the
 * names that its series get, and none if they are all dropped. Families and series are joined by
 * name at the end of the body, because native histograms do not arrive in the order of families. */
#include "append_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/formats/write_encode.h"

/* Metadata stays in memory between scrapes, so what exceeds this size is left out. */
#define METADATA_BYTES_MAX ((size_t)4 << 20)
/* What waits for the end of the body has each name three times, and the entries of maps. */
#define WAITING_BYTES_MAX (4 * METADATA_BYTES_MAX)
#define WARNING_INTERVAL_MS 3600000

struct family {
    struct tide_map_node node;
    enum tide_metric_kind kind;
    size_t help_at, help_len, unit_len; /* In tide__renames.texts. The unit follows the help. */
};

/* Its key is the scraped name, a byte that UTF-8 does not have, and the stored name. */
struct rename {
    struct tide_map_node node;
    size_t scraped_len;
};

/* Returns whether `bytes` are at most bytes_max. Otherwise it warns that metadata is dropped. */
static bool has_room(const struct tide__appender *a, size_t bytes, size_t bytes_max)
{
    static struct tide_log_limits warnings;

    if (bytes <= bytes_max)
        return true;
    const struct tide_slice job = tide_labels_get(a->in.target, TIDE_SLICE("job"));

    if (tide_log_is_due_for(&warnings, job, WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "scraper", "a target has too much metadata; the rest is dropped",
                 "job=%.*s instance=%.*s bytes_max=%zu", TIDE_SLICE_ARGS(job),
                 TIDE_SLICE_ARGS(tide_labels_get(a->in.target, TIDE_SLICE("instance"))),
                 METADATA_BYTES_MAX);
    return false;
}

static size_t text_bytes(const struct tide_metadata *m)
{
    return m->metric.len + m->help.len + m->unit.len;
}

static void append(struct tide__appender *a, const struct tide_metadata *m)
{
    if (has_room(a, a->metadata.len + text_bytes(m), METADATA_BYTES_MAX))
        tide_write_encode_metadata(&a->metadata, m);
}

enum tide_err tide__metadata_add(struct tide__appender *a, const struct tide_metadata *m)
{
    struct tide__renames *r = &a->renames;
    const size_t bytes = sizeof(struct family) + text_bytes(m);

    if (a->in.job->metric_relabel == nullptr) {
        append(a, m);
        return TIDE_OK;
    }
    if (!has_room(a, r->bytes + bytes, WAITING_BYTES_MAX))
        return TIDE_OK;
    struct family *family = tide_map_get(&r->families, m->metric);

    if (family == nullptr)
        family = tide_map_add(&r->families, m->metric, sizeof(*family));
    if (family == nullptr)
        return TIDE_ERR_NO_MEMORY;
    family->kind = m->kind;
    family->help_at = r->texts.len;
    family->help_len = m->help.len;
    family->unit_len = m->unit.len;
    tide_buf_slice(&r->texts, m->help);
    tide_buf_slice(&r->texts, m->unit);
    r->bytes += bytes;
    return tide_buf_ok(&r->texts);
}

/* Gets the metric name in the text of a series. Only one that is inside the braces needs parsing.
 */
static enum tide_err scraped_name(struct tide__appender *a, struct tide_slice series,
                                  struct tide_slice *out)
{
    struct tide_labels labels = {};
    size_t len = 0;

    while (len < series.len && series.ptr[len] != '{' && series.ptr[len] > ' ')
        len++;
    *out = (struct tide_slice){series.ptr, len};
    if (len > 0)
        return TIDE_OK;
    tide_arena_reset(a->arena);
    const enum tide_err err = tide__append_parse_labels(a, series, &labels);

    *out = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));
    return err;
}

/* Returns the content of the next field of a message whose fields all have bytes and short tags. */
static struct tide_slice next_field(struct tide_reader *reader)
{
    (void)tide_get_byte(reader);
    return tide_get_bytes(reader);
}

static struct tide_slice stored_name(struct tide_slice label_records)
{
    for (struct tide_reader labels = tide_reader(label_records);
         labels.rest.len > 0 && !labels.failed;) {
        struct tide_reader label = tide_reader(next_field(&labels));

        if (tide_slice_eq(next_field(&label), TIDE_SLICE(TIDE_LABEL_METRIC)))
            return next_field(&label);
    }
    return (struct tide_slice){};
}

enum tide_err tide__metadata_note_series(struct tide__appender *a, struct tide_slice series,
                                         struct tide_slice label_records)
{
    struct tide__renames *r = &a->renames;
    const struct rename *last = (const struct rename *)r->names.order.last;
    struct tide_slice scraped = {};
    const enum tide_err err = scraped_name(a, series, &scraped);

    tide_buf_reset(&r->key);
    tide_buf_slice(&r->key, scraped);
    tide_buf_byte(&r->key, 0xff);
    tide_buf_slice(&r->key, stored_name(label_records));
    if (err != TIDE_OK || r->key.failed)
        return err != TIDE_OK ? err : TIDE_ERR_NO_MEMORY;
    const struct tide_slice key = tide_buf_view(&r->key);
    const size_t bytes = sizeof(*last) + key.len;

    /* Most series have the name of the one before, and need no hash. */
    if ((last != nullptr && tide_slice_eq(last->node.key, key)) ||
        tide_map_get(&r->names, key) != nullptr ||
        !has_room(a, r->bytes + bytes, WAITING_BYTES_MAX))
        return TIDE_OK;
    struct rename *rename = tide_map_add(&r->names, key, sizeof(*rename));

    if (rename == nullptr)
        return TIDE_ERR_NO_MEMORY;
    rename->scraped_len = scraped.len;
    r->bytes += bytes;
    return TIDE_OK;
}

/* Removes a suffix from a name, unless it has none or nothing else. Returns whether it did. */
static bool cut_suffix(struct tide_slice *name, struct tide_slice suffix)
{
    if (name->len <= suffix.len ||
        !tide_slice_eq(tide_slice_from(*name, name->len - suffix.len), suffix))
        return false;
    name->len -= suffix.len;
    return true;
}

/* Returns the family of a renamed series, or nullptr, and sets *name to the family's new name. */
static const struct family *family_of(const struct tide__renames *r, const struct rename *rename,
                                      struct tide_slice *name)
{
    static const char *const suffixes[] = {"",         "_total", "_bucket", "_sum", "_count",
                                           "_created", "_gsum",  "_gcount", "_info"};

    *name = tide_slice_from(rename->node.key, rename->scraped_len + 1);
    for (size_t i = 0; i < sizeof(suffixes) / sizeof(suffixes[0]); i++) {
        const struct tide_slice suffix = tide_slice_str(suffixes[i]);
        struct tide_slice scraped = {rename->node.key.ptr, rename->scraped_len};
        const struct family *family =
            cut_suffix(&scraped, suffix) ? tide_map_get(&r->families, scraped) : nullptr;

        if (family != nullptr) {
            (void)cut_suffix(name, suffix);
            return family;
        }
    }
    return nullptr;
}

enum tide_err tide__metadata_flush(struct tide__appender *a)
{
    struct tide__renames *r = &a->renames;
    const struct tide_slice texts = r->texts.len > 0 ? tide_buf_view(&r->texts) : TIDE_SLICE("");
    struct tide_map written = {};
    enum tide_err err = TIDE_OK;

    TIDE_MAP_EACH (struct rename, rename, &r->names) {
        struct tide_slice name;
        const struct family *family = family_of(r, rename, &name);

        if (family == nullptr || tide_map_get(&written, name) != nullptr)
            continue;
        if (tide_map_add(&written, name, sizeof(struct tide_map_node)) == nullptr) {
            err = TIDE_ERR_NO_MEMORY;
            break;
        }
        const uint8_t *help = texts.ptr + family->help_at;

        append(a, &(struct tide_metadata){.metric = name,
                                          .kind = family->kind,
                                          .help = {help, family->help_len},
                                          .unit = {help + family->help_len, family->unit_len}});
    }
    tide_map_clear(&written, tide_mem_free);
    tide__metadata_clear(r);
    return err;
}

void tide__metadata_clear(struct tide__renames *renames)
{
    tide_map_clear(&renames->families, tide_mem_free);
    tide_map_clear(&renames->names, tide_mem_free);
    tide_buf_deinit(&renames->texts);
    renames->bytes = 0;
}
