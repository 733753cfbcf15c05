/* Reads the XML of S3 and Azure with Expat. All sizes are limited, because the server is not
 * trusted. */
#include "bucket_private.h"

#include "tide/base/number.h"

#include "tide/base/mem.h"

#include <expat.h>
#include <limits.h>
#include <stdio.h>

/* The longest path is about as long as "ListBucketResult/Contents/ChecksumAlgorithm". */
#define PATH_BYTES_MAX 200u
/* Keys have up to 1,024 bytes; continuation tokens are longer. */
#define TEXT_BYTES_MAX 8192u

/* Receives each element when it ends, with the text directly inside it, NUL-terminated. */
typedef void (*element_sink)(void *context, const char *path, const struct tide_buf *text);

struct reading {
    XML_Parser parser;
    char path[PATH_BYTES_MAX + 1];
    struct tide_buf text;
    element_sink sink;
    void *context;
    bool bad;
};

static void stop(struct reading *reading)
{
    reading->bad = true;
    XML_StopParser(reading->parser, XML_FALSE);
}

static void on_start(void *context, const XML_Char *name, const XML_Char **attributes)
{
    struct reading *reading = context;
    size_t len = strlen(reading->path);

    (void)attributes;
    if (len + 1 + strlen(name) > PATH_BYTES_MAX) {
        stop(reading);
        return;
    }
    snprintf(reading->path + len, sizeof(reading->path) - len, "%s%s", len > 0 ? "/" : "", name);
    reading->text.len = 0;
}

static void on_text(void *context, const XML_Char *text, int len)
{
    struct reading *reading = context;

    if ((size_t)len > TEXT_BYTES_MAX - reading->text.len)
        stop(reading);
    else
        tide_buf_add(&reading->text, text, (size_t)len);
}

static void on_end(void *context, const XML_Char *name)
{
    struct reading *reading = context;
    char *slash = strrchr(reading->path, '/');

    (void)name;
    tide_buf_byte(&reading->text, '\0');
    /* After being stopped, Expat may still finish the current element. */
    if (reading->bad || reading->text.failed)
        return;
    reading->text.len--;
    reading->sink(reading->context, reading->path, &reading->text);
    reading->text.len = 0;
    *(slash != NULL ? slash : reading->path) = '\0';
}

/* Refuses document types, because they could define entities. S3 never sends one. */
static void on_doctype(void *context, const XML_Char *name, const XML_Char *system,
                       const XML_Char *public, int has_subset)
{
    (void)name;
    (void)system;
    (void)public;
    (void)has_subset;
    stop(context);
}

static enum tide_err read_xml(struct tide_slice xml, element_sink sink, void *context)
{
    static const XML_Memory_Handling_Suite memory = {tide_mem_alloc, tide_mem_realloc,
                                                     tide_mem_free};
    struct reading reading = {.sink = sink, .context = context};
    enum tide_err err = TIDE_OK;

    if (xml.len > INT_MAX)
        return TIDE_ERR_CORRUPT;
    reading.parser = XML_ParserCreate_MM(NULL, &memory, NULL);
    if (reading.parser == NULL)
        return TIDE_ERR_NO_MEMORY;
    XML_SetUserData(reading.parser, &reading);
    XML_SetElementHandler(reading.parser, on_start, on_end);
    XML_SetCharacterDataHandler(reading.parser, on_text);
    XML_SetStartDoctypeDeclHandler(reading.parser, on_doctype);
    if (XML_Parse(reading.parser, (const char *)xml.ptr, (int)xml.len, 1) != XML_STATUS_OK)
        err = XML_GetErrorCode(reading.parser) == XML_ERROR_NO_MEMORY ? TIDE_ERR_NO_MEMORY
                                                                      : TIDE_ERR_CORRUPT;
    if (reading.text.failed)
        err = TIDE_ERR_NO_MEMORY;
    XML_ParserFree(reading.parser);
    tide_buf_deinit(&reading.text);
    return err;
}

/* ---- One element ---- */

struct wanted {
    const char *path;
    char *out;
    size_t out_bytes;
    bool found;
};

static void take_wanted(void *context, const char *path, const struct tide_buf *text)
{
    struct wanted *wanted = context;

    if (wanted->found || strcmp(path, wanted->path) != 0 || text->len >= wanted->out_bytes)
        return;
    memcpy(wanted->out, text->ptr, text->len + 1);
    wanted->found = true;
}

bool tide__xml_element(struct tide_slice xml, const char *path, char *out, size_t out_bytes)
{
    struct wanted wanted = {path, out, out_bytes, false};

    return read_xml(xml, take_wanted, &wanted) == TIDE_OK && wanted.found;
}

/* ---- A page of a listing ---- */

/* The paths of the elements of a listing, below its root. */
struct listing_schema {
    const char *root, *object, *key, *size, *modified, *next;
    const char *more; /* NULL: the listing continues if `next` is not empty. */
    const char *type; /* It is "directory" for an entry that is no object. May be NULL. */
    bool (*read_time)(struct tide_slice text, int64_t *out_ms);
};

struct page_reading {
    const struct listing_schema *schema;
    struct tide__bucket_page *page;
    struct tide_buf key; /* Fields of the object that is being read. */
    uint64_t size;
    int64_t modified_ms;
    bool is_folder;
    bool listing; /* The root element was found. Otherwise the response must not be taken for an
                     empty store. */
    bool more;
    bool bad;
};

bool tide__read_time(struct tide_slice text, int64_t *out_ms)
{
    char seconds[sizeof("2026-03-01T12:00:00Z")];

    if (text.len < 19 || text.ptr[10] != 'T')
        return false;
    snprintf(seconds, sizeof(seconds), "%.19sZ", (const char *)text.ptr);
    return tide_time_parse(tide_slice_str(seconds), out_ms);
}

static bool read_size(const struct tide_buf *text, uint64_t *out)
{
    uint64_t size = 0;

    for (size_t i = 0; i < text->len; i++) {
        unsigned digit = text->ptr[i] - (unsigned)'0';

        if (digit > 9 || size > (UINT64_MAX - digit) / 10)
            return false;
        size = size * 10 + digit;
    }
    *out = size;
    return text->len > 0;
}

/* Reads a time such as "Sun, 01 Mar 2026 12:00:00 GMT". Source: RFC 9110, section 5.6.7. */
static bool read_http_time(struct tide_slice text, int64_t *out_ms)
{
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    const char *at = (const char *)text.ptr;
    char iso[48];

    for (size_t i = 0; i < 12 && text.len == strlen("Sun, 01 Mar 2026 12:00:00 GMT"); i++) {
        if (memcmp(at + 8, months + 3 * i, 3) != 0)
            continue;
        snprintf(iso, sizeof(iso), "%.4s-%02zu-%.2sT%.8sZ", at + 12, i + 1, at + 5, at + 17);
        return tide__read_time(tide_slice_str(iso), out_ms);
    }
    return false;
}

static void take_page(void *context, const char *path, const struct tide_buf *text)
{
    struct page_reading *reading = context;
    const struct listing_schema *schema = reading->schema;
    const size_t root_len = strlen(schema->root);

    if (strcmp(path, schema->root) == 0)
        reading->listing = true;
    if (strncmp(path, schema->root, root_len) != 0 || path[root_len] != '/')
        return;
    path += root_len + 1;
    if (strcmp(path, schema->key) == 0) {
        reading->key.len = 0;
        tide_buf_slice(&reading->key, tide_buf_view(text));
    } else if (strcmp(path, schema->size) == 0) {
        reading->bad |= !read_size(text, &reading->size);
    } else if (strcmp(path, schema->modified) == 0) {
        reading->bad |= !schema->read_time(tide_buf_view(text), &reading->modified_ms);
    } else if (schema->type != NULL && strcmp(path, schema->type) == 0) {
        reading->is_folder = tide_slice_eq(tide_buf_view(text), TIDE_SLICE("directory"));
    } else if (strcmp(path, schema->object) == 0 && reading->is_folder) {
        reading->is_folder = false;
        reading->key.len = 0;
    } else if (strcmp(path, schema->object) == 0) {
        reading->bad |= reading->key.len == 0;
        tide_buf_uvarint(&reading->page->objects, reading->size);
        tide_buf_varint(&reading->page->objects, reading->modified_ms);
        tide_buf_bytes(&reading->page->objects, tide_buf_view(&reading->key));
        reading->key.len = 0;
    } else if (schema->more != NULL && strcmp(path, schema->more) == 0) {
        reading->more = tide_slice_eq(tide_buf_view(text), TIDE_SLICE("true"));
    } else if (strcmp(path, schema->next) == 0) {
        reading->page->next.len = 0;
        tide_buf_add(&reading->page->next, text->ptr, text->len + 1);
        reading->more |= schema->more == NULL && text->len > 0;
    }
}

static enum tide_err read_page(const struct listing_schema *schema, struct tide_slice xml,
                               struct tide__bucket_page *page)
{
    struct page_reading reading = {.schema = schema, .page = page};
    enum tide_err err;
    bool no_memory;

    page->objects.len = page->next.len = 0;
    err = read_xml(xml, take_page, &reading);
    no_memory = reading.key.failed || page->objects.failed || page->next.failed;
    tide_buf_deinit(&reading.key);
    if (no_memory)
        return TIDE_ERR_NO_MEMORY;
    if (err != TIDE_OK)
        return err;
    if (!reading.more)
        page->next.len = 0;
    else if (page->next.len <= 1)
        return TIDE_ERR_CORRUPT; /* The listing continues, but there is no token. */
    return reading.bad || !reading.listing ? TIDE_ERR_CORRUPT : TIDE_OK;
}

enum tide_err tide__s3_read_page(struct tide_slice xml, struct tide__bucket_page *page)
{
    static const struct listing_schema schema = {.root = "ListBucketResult",
                                                 .object = "Contents",
                                                 .key = "Contents/Key",
                                                 .size = "Contents/Size",
                                                 .modified = "Contents/LastModified",
                                                 .next = "NextContinuationToken",
                                                 .more = "IsTruncated",
                                                 .read_time = tide__read_time};

    return read_page(&schema, xml, page);
}

enum tide_err tide__azure_read_page(struct tide_slice xml, struct tide__bucket_page *page)
{
    static const struct listing_schema schema = {.root = "EnumerationResults",
                                                 .object = "Blobs/Blob",
                                                 .key = "Blobs/Blob/Name",
                                                 .size = "Blobs/Blob/Properties/Content-Length",
                                                 .modified = "Blobs/Blob/Properties/Last-Modified",
                                                 .next = "NextMarker",
                                                 .type = "Blobs/Blob/Properties/ResourceType",
                                                 .read_time = read_http_time};

    return read_page(&schema, xml, page);
}
