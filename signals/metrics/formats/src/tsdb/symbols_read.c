/* Looks up the symbols of an index.
 *
 * Their table can take gigabytes, and series refer to it in any order. Symbols differ in length, so
 * the place of one is known only from reading all before it. Opening does that once, and keeps the
 * position of every 64th symbol. The symbols between two such positions are a page, which is read
 * when it is needed and kept in an LRU cache. Pages are evicted only between two series, so the
 * labels of a series can point into them. */
#include "tsdb_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#define PAGE_SYMBOLS 64u

struct page {
    struct tide_map_node node;
    size_t bytes;
    uint32_t offsets[PAGE_SYMBOLS];
    uint8_t content[];
};

static enum tide_err find_pages(struct tsdb_symbols *symbols, struct tsdb_file *file,
                                struct tide_diag *diag)
{
    const struct tsdb_section *table = &symbols->table;
    uint64_t at = table->at;

    /* Each symbol takes at least a byte for its length. */
    if (table->count > table->end - at)
        return tide__tsdb_fail(file, at, "the symbol table", "has fewer symbols than its count",
                               diag);
    symbols->page_at = tide_mem_array(table->count / PAGE_SYMBOLS + 2, sizeof(*symbols->page_at));
    if (symbols->page_at == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint64_t i = 0; i < table->count; i++) {
        uint32_t *bounds = &symbols->page_at[i / PAGE_SYMBOLS];
        uint64_t len;
        const enum tide_err err = tide__tsdb_length(file, &at, "a symbol", &len, diag);

        if (err != TIDE_OK)
            return err;
        bounds[1] = (uint32_t)(at + len - table->at);
        if (at + len > table->end || bounds[1] - bounds[0] > TSDB_RECORD_BYTES_MAX)
            return tide__tsdb_fail(file, at, "a symbol", "is too long", diag);
        at += len;
    }
    return TIDE_OK;
}

/* Copies the table to a temporary file without a name, at the same position as in the index.
 * Otherwise each cache miss would be a request to the bucket. */
static enum tide_err download(struct tsdb_symbols *symbols, struct tsdb_file *file,
                              struct tide_diag *diag)
{
    const char *dir = getenv("TMPDIR");
    char *path = tide__tsdb_path(dir != NULL ? dir : "/tmp", "tidemark-symbols-XXXXXX");
    const uint64_t end = symbols->table.end;
    enum tide_err err;
    int fd;

    if (path == NULL)
        return TIDE_ERR_NO_MEMORY;
    fd = mkstemp(path);
    err = fd < 0 || ftruncate(fd, (off_t)end) != 0
              ? tide_file_failure(diag, "create", path, errno)
              : tide_blob_open_file(path, &symbols->blob, diag);
    if (fd >= 0)
        unlink(path);
    for (uint64_t at = symbols->table.at; err == TIDE_OK && at < end;) {
        struct tide_slice bytes;
        ssize_t written;

        err = tide__tsdb_peek(file, at, end - at < file->ahead_bytes ? end - at : file->ahead_bytes,
                              &bytes, diag);
        written = pwrite(fd, bytes.ptr, bytes.len, (off_t)at);
        if (err == TIDE_OK && written <= 0)
            err = tide_file_failure(diag, "write", path, errno);
        at += (uint64_t)written;
    }
    if (fd >= 0)
        close(fd);
    tide_mem_free(path);
    return err;
}

enum tide_err tide__tsdb_symbols_open(struct tsdb_symbols *symbols, struct tsdb_file *file,
                                      uint64_t at, struct tide_diag *diag)
{
    enum tide_err err = tide__tsdb_section(file, at, "the symbol table", &symbols->table, diag);

    symbols->blob = file->blob;
    symbols->blob.close = NULL;
    if (err == TIDE_OK)
        err = find_pages(symbols, file, diag);
    return err == TIDE_OK && file->blob.remote ? download(symbols, file, diag) : err;
}

void tide__tsdb_symbols_close(struct tsdb_symbols *symbols)
{
    tide_map_clear(&symbols->pages, tide_mem_free);
    tide_buf_deinit(&symbols->scratch);
    tide_blob_close(&symbols->blob);
    tide_mem_free(symbols->page_at);
}

void tide__tsdb_symbols_evict(struct tsdb_symbols *symbols)
{
    while (symbols->bytes > symbols->bytes_max) {
        struct page *oldest = tide_map_first(&symbols->pages);

        TIDE_ASSERT(oldest != NULL); /* `bytes` counts exactly the pages in the cache. */
        TIDE_ASSERT(symbols->bytes >= sizeof(*oldest) + oldest->bytes);
        symbols->bytes -= sizeof(*oldest) + oldest->bytes;
        tide_map_remove(&symbols->pages, &oldest->node);
        tide_mem_free(oldest);
    }
}

static enum tide_err load_page(struct tsdb_symbols *symbols, uint64_t number, struct page **out,
                               struct tide_diag *diag)
{
    const size_t bytes = symbols->page_at[number + 1] - symbols->page_at[number];
    struct tide_reader r;
    struct page *page;
    enum tide_err err;

    TIDE_ASSERT(bytes <= TSDB_RECORD_BYTES_MAX); /* find_pages() has checked it. */
    symbols->scratch.len = 0;
    err = symbols->blob.read(symbols->blob.context, symbols->table.at + symbols->page_at[number],
                             bytes, &symbols->scratch, diag);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(symbols->scratch.len == bytes);
    page = tide_map_add(&symbols->pages, TIDE_MAP_KEY(number), sizeof(*page) + bytes);
    if (page == NULL)
        return TIDE_ERR_NO_MEMORY;
    page->bytes = bytes;
    symbols->bytes += sizeof(*page) + bytes;
    tide_copy(page->content, symbols->scratch.ptr, bytes);
    r = tide_reader((struct tide_slice){page->content, bytes});
    for (size_t i = 0; i < PAGE_SYMBOLS; i++) {
        page->offsets[i] = (uint32_t)(bytes - r.rest.len);
        (void)tide_get_bytes(&r);
    }
    *out = page;
    return TIDE_OK;
}

enum tide_err tide__tsdb_symbol(struct tsdb_symbols *symbols, uint64_t symbol,
                                struct tide_slice *out, struct tide_diag *diag)
{
    const uint64_t number = symbol / PAGE_SYMBOLS;
    struct page *page = tide_map_get(&symbols->pages, TIDE_MAP_KEY(number));
    struct tide_reader r;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(symbol < symbols->table.count);
    if (page == NULL)
        err = load_page(symbols, number, &page, diag);
    if (err != TIDE_OK)
        return err;
    tide_map_touch(&symbols->pages, &page->node);
    r = tide_reader(tide_slice_from((struct tide_slice){page->content, page->bytes},
                                    page->offsets[symbol % PAGE_SYMBOLS]));
    *out = tide_get_bytes(&r);
    return TIDE_OK;
}
