/* The objects of the WAL archive (docs/format/wal-archive.md).
 *
 * The header and each section have a checksum of their own. So a replay fetches only the sections
 * of its shards, and a damaged section costs no other one. */
#include "archive_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/object/claim.h"

#include <inttypes.h>
#include <stdio.h>

#define MAGIC "TIDEWALA"
/* The magic, and the size and the checksum of the header. */
#define START_BYTES 16u
/* Most headers are fetched with the start, and so are small segments as a whole. */
#define FIRST_FETCH_BYTES ((uint64_t)64 << 10)
/* One request fetches no more than this, unless a single section is larger. */
#define FETCH_BYTES_MAX ((uint64_t)16 << 20)
#define HEADER_BYTES_MAX ((size_t)64 << 20)
/* A section ends after the record that has filled it, and definitions may be larger than that. */
#define SECTION_BYTES_MAX ((size_t)1 << 30)
/* A replay has the content of a section, the pushes that it makes of that, and their log entries.
 */
#define SECTION_COPIES 3u
/* The limit of manifests, which keeps sums of indexes from overflowing. */
#define INDEX_MAX (UINT64_C(1) << 58)

/* ---- Names ---- */

const char *tide__segment_name(const struct segment *segment, char out[TIDE__SEGMENT_NAME_BYTES])
{
    snprintf(out, TIDE__SEGMENT_NAME_BYTES,
             TIDE__SEGMENT_PREFIX "%013" PRId64 "-%" PRIu32 "-%08" PRIx32 "-%04" PRIu32,
             segment->period.start_ms, segment->period.node, segment->period.random,
             segment->number);
    return out;
}

bool tide__segment_parse_name(const char *name, struct segment *out)
{
    char again[TIDE__SEGMENT_NAME_BYTES];

    /* NOLINTNEXTLINE(cert-err34-c): the comparison below finds any number that was misread. */
    if (sscanf(name, TIDE__SEGMENT_PREFIX "%15" SCNd64 "-%9" SCNu32 "-%8" SCNx32 "-%4" SCNu32,
               &out->period.start_ms, &out->period.node, &out->period.random, &out->number) != 4)
        return false;
    return out->period.start_ms >= 0 && out->number < TIDE__PERIOD_SEGMENTS_MAX &&
           strcmp(name, tide__segment_name(out, again)) == 0;
}

/* ---- Extents ---- */

/* A message archive.Extent with the part that it refers to. It must not be copied. */
struct extent_message {
    Archive__Extent message;
    Store__Range range;
};

static Archive__Extent *extent_to_message(const struct extent *extent, struct extent_message *room)
{
    store__range__init(&room->range);
    room->range.first = extent->range.first;
    room->range.last = extent->range.last;
    room->range.first_key = extent->range.keys.first;
    room->range.last_key = extent->range.keys.last;
    archive__extent__init(&room->message);
    room->message.shard = extent->shard;
    room->message.signal = extent->signal;
    room->message.range = &room->range;
    room->message.first_index = extent->first_index;
    room->message.last_index = extent->last_index;
    room->message.min_ms = extent->times.min_ms;
    room->message.max_ms = extent->times.max_ms;
    room->message.sequence = extent->sequence;
    return &room->message;
}

struct extent tide__extent_from_message(const Archive__Extent *message)
{
    const Store__Range *range = message->range;

    return (struct extent){
        .shard = message->shard,
        .signal = (enum tide_signal_id)message->signal,
        .range = {range->first, range->last, {range->first_key, range->last_key}},
        .first_index = message->first_index,
        .last_index = message->last_index,
        .times = {message->min_ms, message->max_ms},
        .sequence = message->sequence};
}

bool tide__extent_overlaps(const struct extent *extent, const struct tide_shard_range *range)
{
    return extent->range.first <= range->last && extent->range.last >= range->first &&
           tide_keys_count(tide_keys_intersect(extent->range.keys, range->keys)) > 0;
}

bool tide__extent_is_needed(const struct extent *extent, const struct tide_shard_range *range,
                            const struct coverage *coverage, uint64_t floor_index)
{
    /* Indexes of records are even, and a floor of 1 also admits those with the index 0. */
    return tide__extent_overlaps(extent, range) && extent->last_index + 1 >= floor_index &&
           !tide__is_covered(&coverage->of[extent->signal], extent->last_index,
                             extent->times.max_ms);
}

/* ---- Writing ---- */

void tide__segment_sections_deinit(struct sections *sections)
{
    tide_buf_deinit(&sections->header);
    tide_buf_deinit(&sections->bytes);
}

/* Makes frames->out a frame with some content. */
static void compress(struct tide_frame_writer *frames, struct tide_slice content)
{
    tide_buf_reset(&frames->out);
    if (frames->arena == NULL)
        frames->arena = tide_arena_new(0);
    frames->out.failed = frames->arena == NULL;
    if (frames->out.failed)
        return;
    tide_frame_put(frames, content);
    tide_arena_reuse(frames->arena);
}

void tide__segment_sections_add(struct sections *sections, struct tide_frame_writer *frames,
                                const struct extent *extent, bool has_definitions,
                                struct tide_slice content)
{
    Archive__Section section = ARCHIVE__SECTION__INIT, *list = &section;
    Archive__Header part;
    struct extent_message room;

    TIDE_ASSERT(content.len > 0);
    TIDE_ASSERT(extent->first_index <= extent->last_index);
    compress(frames, content);
    section.extent = extent_to_message(extent, &room);
    section.has_definitions = has_definitions;
    section.bytes = frames->out.len;
    section.crc = tide_crc32c(0, tide_buf_view(&frames->out));
    archive__header__init(&part);
    part.n_sections = 1;
    part.sections = &list;
    tide_proto_write(&part, &sections->header);
    tide_buf_slice(&sections->bytes, tide_buf_view(&frames->out));
    sections->bytes.failed = sections->bytes.failed || frames->out.failed;
}

void tide__header_add_total(struct tide_buf *header, const struct extent *extent)
{
    struct extent_message room;
    Archive__Extent *list = extent_to_message(extent, &room);
    Archive__Header part;

    archive__header__init(&part);
    part.n_totals = 1;
    part.totals = &list;
    tide_proto_write(&part, header);
}

void tide__header_add_point(struct tide_buf *header, uint32_t shard, int64_t complete_ms)
{
    Archive__RecoveryPoint point = ARCHIVE__RECOVERY_POINT__INIT, *list = &point;
    Archive__Header part;

    point.shard = shard;
    point.complete_ms = complete_ms;
    archive__header__init(&part);
    part.n_points = 1;
    part.points = &list;
    tide_proto_write(&part, header);
}

/* Appends all that comes before the sections. */
static enum tide_err encode_start(const struct tide_buf *header,
                                  const struct sections *const *parts, size_t part_count,
                                  struct tide_buf *out)
{
    struct tide_frame_writer frames = {.compression = TIDE_FRAME_FAST};
    struct tide_buf whole = {0};
    bool has_failed = header->failed;

    tide_buf_slice(&whole, tide_buf_view(header));
    for (size_t i = 0; i < part_count; i++) {
        tide_buf_slice(&whole, tide_buf_view(&parts[i]->header));
        has_failed = has_failed || parts[i]->header.failed || parts[i]->bytes.failed;
    }
    compress(&frames, tide_buf_view(&whole));
    tide_buf_slice(out, TIDE_SLICE(MAGIC));
    tide_buf_u32(out, (uint32_t)frames.out.len);
    tide_buf_u32(out, tide_crc32c(0, tide_buf_view(&frames.out)));
    tide_buf_slice(out, tide_buf_view(&frames.out));
    has_failed = has_failed || whole.failed || frames.out.failed;
    tide_frame_writer_deinit(&frames);
    tide_buf_deinit(&whole);
    return has_failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(out);
}

enum tide_err tide__segment_save(const char *path, const struct tide_buf *header,
                                 const struct sections *const *parts, size_t part_count,
                                 uint64_t *bytes, struct tide_diag *diag)
{
    struct tide_file_writer *writer = NULL;
    struct tide_buf start = {0};
    enum tide_err err = encode_start(header, parts, part_count, &start);

    if (err == TIDE_OK)
        err = tide_file_writer_begin(path, &writer, diag);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, tide_buf_view(&start), diag);
    for (size_t i = 0; err == TIDE_OK && i < part_count; i++)
        err = tide_file_writer_add(writer, tide_buf_view(&parts[i]->bytes), diag);
    tide_buf_deinit(&start);
    if (err != TIDE_OK) {
        tide_file_writer_abort(writer);
        return err;
    }
    *bytes = tide_file_writer_bytes(writer);
    return tide_file_writer_commit(writer, diag);
}

/* ---- Reading ---- */

/* Gets the bytes from `offset` up to `end`. If it has to fetch them, it goes on to wanted_end. */
static enum tide_err fetch(struct segment_reader *reader, uint64_t offset, uint64_t end,
                           uint64_t wanted_end, struct tide_slice *out, struct tide_diag *diag)
{
    if (end > reader->blob.size)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "it is too short");
    if (offset < reader->window_offset || end > reader->window_offset + reader->window.len) {
        const uint64_t limit = tide_min_u64(reader->blob.size, offset + FETCH_BYTES_MAX);
        const uint64_t bytes = tide_max_u64(end, tide_min_u64(wanted_end, limit)) - offset;
        enum tide_err err;

        tide_buf_reset(&reader->window);
        reader->window_offset = offset;
        err = reader->blob.read(reader->blob.context, offset, (size_t)bytes, &reader->window, diag);
        if (err != TIDE_OK) {
            tide_buf_reset(&reader->window);
            return err;
        }
    }
    *out = (struct tide_slice){reader->window.ptr + (offset - reader->window_offset),
                               (size_t)(end - offset)};
    return TIDE_OK;
}

static enum tide_err decompress(struct segment_reader *reader, struct tide_slice frame,
                                uint32_t crc, size_t bytes_max, struct tide_slice *out,
                                struct tide_diag *diag)
{
    if (tide_crc32c(0, frame) != crc)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "a checksum is wrong");
    tide_arena_reuse(reader->frames.arena);
    reader->frames.section = tide_reader(frame);
    reader->frames.err = TIDE_OK;
    *out = tide_frame_get(&reader->frames, bytes_max);
    return tide_frame_expect(&reader->frames, true)
               ? TIDE_OK
               : tide_diag_err(diag, reader->frames.err, "a frame cannot be read");
}

static bool is_valid_extent(const Archive__Extent *extent)
{
    return extent != NULL && extent->range != NULL && extent->signal < TIDE_SIGNALS &&
           extent->shard < TIDE_SHARDS_MAX && extent->first_index <= extent->last_index &&
           extent->last_index < INDEX_MAX &&
           extent->sequence < tide_manifest_first_number(TIDE_WRITER_EPOCH_MAX + 1);
}

static bool is_valid_header(const Archive__Header *header)
{
    for (size_t i = 0; i < header->n_totals; i++)
        if (!is_valid_extent(header->totals[i]))
            return false;
    for (size_t i = 0; i < header->n_sections; i++)
        if (!is_valid_extent(header->sections[i]->extent) || header->sections[i]->bytes == 0 ||
            header->sections[i]->bytes > SECTION_BYTES_MAX)
            return false;
    return true;
}

static enum tide_err read_header(struct segment_reader *reader, struct tide_diag *diag)
{
    struct tide_slice bytes = {NULL, 0};
    struct tide_reader start;
    uint32_t crc;
    enum tide_err err = fetch(reader, 0, START_BYTES, FIRST_FETCH_BYTES, &bytes, diag);

    if (err != TIDE_OK)
        return err;
    start = tide_reader(bytes);
    if (!tide_slice_eq(tide_get_slice(&start, sizeof(MAGIC) - 1), TIDE_SLICE(MAGIC)))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "its magic number is wrong");
    reader->sections_offset = START_BYTES + (uint64_t)tide_get_u32(&start);
    crc = tide_get_u32(&start);
    err = fetch(reader, START_BYTES, reader->sections_offset, 0, &bytes, diag);
    if (err == TIDE_OK)
        err = decompress(reader, bytes, crc, HEADER_BYTES_MAX, &bytes, diag);
    if (err != TIDE_OK)
        return err;
    reader->header = tide_proto_read(&archive__header__descriptor, bytes, reader->arena, &err);
    if (reader->header != NULL && reader->header->format_level > tide_format_supported())
        return tide_format_check(reader->header->format_level, "the WAL archive",
                                 reader->header->program, diag);
    if (reader->header != NULL && !is_valid_header(reader->header))
        err = TIDE_ERR_CORRUPT;
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "its header cannot be read");
}

enum tide_err tide__segment_reader_open_blob(struct tide_blob blob, struct segment_reader *out,
                                             struct tide_diag *diag)
{
    *out = (struct segment_reader){
        .blob = blob, .arena = tide_arena_new(0), .frames.arena = tide_arena_new(0)};
    if (out->arena == NULL || out->frames.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    return read_header(out, diag);
}

enum tide_err tide__segment_reader_open(struct tide_objects *store, const struct segment *segment,
                                        struct segment_reader *out, struct tide_diag *diag)
{
    char name[TIDE__SEGMENT_NAME_BYTES];
    struct tide_blob blob;
    struct tide_diag why = {{0}};
    const enum tide_err err = tide_objects_get_sized(store, tide__segment_name(segment, name),
                                                     segment->bytes, &blob, &why);
    const enum tide_err mount_err =
        err == TIDE_ERR_NOT_FOUND ? tide_objects_check_mounted(store, diag) : TIDE_OK;

    *out = (struct segment_reader){.header = NULL};
    if (mount_err != TIDE_OK)
        return mount_err;
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s", why.text);
    return tide__segment_reader_open_blob(blob, out, diag);
}

uint64_t tide__segment_memory_bytes(const struct segment *segment)
{
    return tide_min_u64(segment->bytes, FETCH_BYTES_MAX) +
           SECTION_COPIES * tide_min_u64(segment->bytes, tide_knobs.archive_section_bytes);
}

enum tide_err tide__segment_read(struct segment_reader *reader, size_t i, size_t last,
                                 struct tide_slice *out, struct tide_diag *diag)
{
    Archive__Section *const *sections = reader->header->sections;
    uint64_t offset = reader->sections_offset, wanted_end = reader->sections_offset;
    struct tide_slice frame = {NULL, 0};
    enum tide_err err;

    TIDE_ASSERT(i <= last);
    TIDE_ASSERT(last < reader->header->n_sections);
    for (size_t k = 0; k <= last; k++) {
        offset += k < i ? sections[k]->bytes : 0;
        wanted_end += sections[k]->bytes;
    }
    err = fetch(reader, offset, offset + sections[i]->bytes, wanted_end, &frame, diag);
    return err == TIDE_OK
               ? decompress(reader, frame, sections[i]->crc, SECTION_BYTES_MAX, out, diag)
               : err;
}

void tide__segment_reader_close(struct segment_reader *reader)
{
    tide_blob_close(&reader->blob);
    tide_arena_free(reader->arena);
    tide_buf_deinit(&reader->window);
    tide_frame_reader_deinit(&reader->frames);
}
