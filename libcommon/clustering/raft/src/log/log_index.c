/* Entries of a group are numbered without gaps, so an array of locations is enough. While the log
 * is replayed, there may be gaps: entries that were copied from a removed segment come after later
 * ones. */
#include "log_index_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* More entries are never missing during a replay. Limits what a damaged index can allocate. */
#define GAP_MAX ((uint64_t)1 << 26)

struct tide__group_index *tide__log_index_find(const struct tide__log_index *contents,
                                               uint32_t group)
{
    return tide_map_get(&contents->groups, TIDE_MAP_KEY(group));
}

static struct tide__group_index *find_or_add(struct tide__log_index *contents, uint32_t group)
{
    struct tide__group_index *content = tide__log_index_find(contents, group);

    if (content != NULL)
        return content;
    content = tide_map_add(&contents->groups, TIDE_MAP_KEY(group), sizeof(*content));
    if (content != NULL)
        content->group = group;
    return content;
}

static void content_free(void *entry)
{
    struct tide__group_index *content = entry;

    tide_buf_deinit(&content->meta);
    tide_buf_deinit(&content->snapshot);
    tide_mem_free(content->marks);
    tide_mem_free(content->locations);
    tide_mem_free(content);
}

void tide__log_index_deinit(struct tide__log_index *contents)
{
    tide_map_clear(&contents->groups, content_free);
}

/* ---- Entries ---- */

static uint32_t *used_of(struct tide__segments *segments,
                         const struct tide__entry_location *location)
{
    TIDE_ASSERT(location->segment - segments->first < segments->count);
    return &segments->list[location->segment - segments->first].used;
}

const struct tide__entry_location *tide__group_index_find(const struct tide__group_index *content,
                                                          uint64_t index)
{
    if (index < content->first || index - content->first >= content->count)
        return NULL;
    return &content->locations[content->front + (size_t)(index - content->first)];
}

/* Makes room for the place of index, which is before the first or after the last one. */
static enum tide_err extend(struct tide__group_index *content, uint64_t index)
{
    const bool before = index < content->first;
    const uint64_t more =
        before ? content->first - index : index - content->first - content->count + 1;
    const size_t front = before ? (size_t)more : 0;
    enum tide_err err;

    if (more > GAP_MAX)
        return TIDE_ERR_CORRUPT;
    /* Moves the locations to the beginning when half of the array is free, so that this takes
     * linear time overall. */
    if (before || (content->front > 0 && content->count <= content->front)) {
        err = tide_mem_grow((void **)&content->locations, &content->capacity,
                            content->count + front, sizeof(*content->locations));
        if (err != TIDE_OK)
            return err;
        memmove(content->locations + front, content->locations + content->front,
                content->count * sizeof(*content->locations));
        content->front = 0;
    }
    err =
        tide_mem_grow((void **)&content->locations, &content->capacity,
                      content->front + content->count + (size_t)more, sizeof(*content->locations));
    if (err != TIDE_OK)
        return err;
    memset(content->locations + (before ? 0 : content->front + content->count), 0,
           (size_t)more * sizeof(*content->locations));
    content->count += (size_t)more;
    if (before)
        content->first = index;
    return TIDE_OK;
}

static enum tide_err put_entry(struct tide__segments *segments, struct tide__group_index *content,
                               uint64_t index, struct tide__entry_location location)
{
    struct tide__entry_location *at;
    enum tide_err err = TIDE_OK;

    if (content->count == 0)
        content->first = index;
    if (tide__group_index_find(content, index) == NULL)
        err = extend(content, index);
    if (err != TIDE_OK)
        return err;
    at = &content->locations[content->front + (size_t)(index - content->first)];
    if (at->bytes > 0)
        *used_of(segments, at) -= at->bytes;
    *at = location;
    *used_of(segments, at) += at->bytes;
    return TIDE_OK;
}

/* Forgets the entries from index on up to, but not including, end, which are the first or the last
 * ones. */
static void cut_entries(struct tide__segments *segments, struct tide__group_index *content,
                        uint64_t index, uint64_t end)
{
    const uint64_t behind = content->first + content->count;
    const uint64_t from = index > content->first ? index : content->first;
    const uint64_t to = end < behind ? end : behind;

    if (from >= to)
        return;
    for (uint64_t i = from; i < to; i++) {
        const struct tide__entry_location *location = tide__group_index_find(content, i);

        if (location->bytes > 0)
            *used_of(segments, location) -= location->bytes;
    }
    content->count -= (size_t)(to - from);
    if (from == content->first) {
        content->front += (size_t)(to - from);
        content->first = to;
    }
    if (content->count == 0)
        content->front = 0;
}

/* ---- Marks ---- */

/* Returns how many marks are before this index. */
static size_t marks_before(const struct tide__group_index *content, uint64_t index)
{
    size_t i = content->mark_count;

    while (i > 0 && content->marks[i - 1].index >= index)
        i--;
    return i;
}

static enum tide_err put_mark(struct tide__group_index *content, uint64_t index,
                              struct tide_slice value)
{
    const size_t i = marks_before(content, index);
    enum tide_err err;

    if (value.len != TIDE__MARK_BYTES)
        return TIDE_ERR_CORRUPT;
    if (i == content->mark_count || content->marks[i].index != index) {
        err = tide_mem_grow((void **)&content->marks, &content->mark_capacity,
                            content->mark_count + 1, sizeof(*content->marks));
        if (err != TIDE_OK)
            return err;
        memmove(content->marks + i + 1, content->marks + i,
                (content->mark_count - i) * sizeof(*content->marks));
        content->mark_count++;
    }
    content->marks[i].index = index;
    memcpy(content->marks[i].value, value.ptr, TIDE__MARK_BYTES);
    return TIDE_OK;
}

static void cut_marks(struct tide__group_index *content, uint64_t index, uint64_t end)
{
    const size_t from = marks_before(content, index), to = marks_before(content, end);

    if (from >= to)
        return;
    memmove(content->marks + from, content->marks + to,
            (content->mark_count - to) * sizeof(*content->marks));
    content->mark_count -= to - from;
}

/* ---- Records ---- */

static enum tide_err replace(struct tide_buf *value, struct tide_slice by)
{
    tide_buf_reset(value);
    tide_buf_slice(value, by);
    return tide_buf_ok(value);
}

static void remove_group(struct tide__log_index *contents, struct tide__segments *segments,
                         struct tide__group_index *content)
{
    cut_entries(segments, content, 0, UINT64_MAX);
    tide_map_remove(&contents->groups, &content->node);
    content_free(content);
}

static enum tide_err apply_record(struct tide__log_index *contents, struct tide__segments *segments,
                                  const struct tide__record *record,
                                  struct tide__entry_location location)
{
    struct tide__group_index *content = find_or_add(contents, record->group);
    struct tide_reader value = tide_reader(record->value);
    uint64_t end;

    if (content == NULL)
        return TIDE_ERR_NO_MEMORY;
    switch (record->kind) {
    case TIDE__KEY_ENTRY:
        return put_entry(segments, content, record->index, location);
    case TIDE__KEY_MARK:
        return put_mark(content, record->index, record->value);
    case TIDE__KEY_META:
        return replace(&content->meta, record->value);
    case TIDE__KEY_SNAPSHOT:
        return replace(&content->snapshot, record->value);
    case TIDE__KEY_CUT:
        end = tide_get_u64(&value);
        cut_entries(segments, content, record->index, end);
        cut_marks(content, record->index, end);
        return tide_get_end(&value);
    case TIDE__KEY_REMOVE:
    default:
        remove_group(contents, segments, content);
        return TIDE_OK;
    }
}

enum tide_err tide__log_index_apply(struct tide__log_index *contents,
                                    struct tide__segments *segments,
                                    const struct tide__batch_view *batch)
{
    struct tide_reader records = tide_reader(batch->records);
    uint32_t at = 0;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && records.rest.len > 0) {
        struct tide__entry_location location = {batch->segment, batch->values_at + at, 0};
        struct tide__record record;

        err = tide__record_get(&records, &record);
        if (err != TIDE_OK)
            break;
        if (record.kind == TIDE__KEY_ENTRY)
            location.bytes = record.value_bytes;
        if (location.bytes > batch->values.len - at)
            return TIDE_ERR_CORRUPT;
        err = apply_record(contents, segments, &record, location);
        at += location.bytes;
    }
    return err;
}

bool tide__values_intact(const struct tide__batch_view *batch)
{
    struct tide_reader records = tide_reader(batch->records);
    struct tide_reader values = tide_reader(batch->values);

    while (records.rest.len > 0) {
        uint8_t key[TIDE__KEY_BYTES_MAX];
        enum tide__entry_type type;
        struct tide_slice payload;
        struct tide__record record;
        uint64_t term;

        if (tide__record_get(&records, &record) != TIDE_OK)
            return true; /* This is not damage by a crash: the replay will report it. */
        if (record.kind != TIDE__KEY_ENTRY)
            continue;
        (void)tide__key_put(key, record.kind, record.group, record.index);
        if (tide__entry_get((struct tide_slice){key, sizeof(key)},
                            tide_get_slice(&values, record.value_bytes), &term, &type,
                            &payload) != TIDE_OK)
            return false;
    }
    return true;
}
