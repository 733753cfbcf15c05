/* Removes the chunks of a selection that the Bloom filters exclude.
 *
 * A filter may have a term that its chunk lacks, but never lacks one that the chunk has. So a chunk
 * is removed only when a term that each match needs is missing. Whenever a limit keeps us from
 * looking a term up, it counts as present.
 *
 * The subjects of the query's predicate are the chunks. The index of labels answers a leaf on the
 * stream, and the filter has the pairs and names of metadata. A leaf on lines or their fields may
 * hold if the chunk may have one of its texts, the needles. It may have a needle only if it may
 * have all words of it. A word in the middle of a needle is a whole word of the line. The first and
 * the last may be part of a longer one:
 *
 *   needle   "rror in conn"
 *   line     "error in connection"
 *
 * For these, the filter has each trigram with the lengths of the words that contain it (see
 * terms_private.h). A chunk begins with a bit for each length that such a word could have. Each
 * trigram clears the bits of the lengths with which it is missing. If a bit is left, the chunk may
 * have one word with all trigrams.
 *
 * Each term is looked up for all chunks together, because those with the same filter have it on the
 * same page. */
#include "block_private.h"
#include "terms_private.h"

#include "tide/base/assert.h"
#include "tide/logblock/term_filter.h"

/* Pages of filters that are read at once. */
#define PREFETCH_PAGES_MAX 64u
/* A lookup may take a request to a remote store. Terms beyond these count as present. */
#define LOOKUPS_MAX 128u
#define WORD_TRIGRAMS_MAX 12u
#define NEEDLE_WORDS_MAX 8u

/* What is known about a chunk. */
struct candidate {
    uint64_t terms; /* For lookup(): bit i stands for the term hash ^ i. */
    bool has_word;
    bool may_have_needle; /* All words of it so far. */
    bool is_open;         /* Nothing so far has shown that the current leaf may hold. */
};

struct pruner {
    const struct tide_block_index_reader *reader;
    struct tide_logs_selection *selection;
    /* NULL for a block. Else each chunk stands for one of these, and the reader has no block. */
    const struct tide_logs_term_filter *const *filters;
    struct candidate *candidates; /* Like the chunks of the selection. */
    size_t lookups;
    struct tide_buf folded;
    enum tide_err err; /* After an error, lookups do nothing. */
};

/* ---- Lookups ---- */

/* Prefetches the pages with a term for the chunks from `from` on. Returns where it has stopped. */
static size_t pages_prefetch(struct pruner *p, uint64_t hash, size_t from)
{
    struct tide_extent pages[PREFETCH_PAGES_MAX];
    size_t count = 0;

    for (; from < p->selection->chunk_count && count < PREFETCH_PAGES_MAX; from++) {
        const struct tide_bloom_filter *filter = &p->selection->chunks[from].filter;

        if (filter->pages == 0 || p->candidates[from].terms == 0)
            continue;
        pages[count] = tide_bloom_page(filter, tide_bloom_item(hash, 0));
        count += count == 0 || pages[count].offset != pages[count - 1].offset;
    }
    p->err = tide_query_check(p->reader->limits);
    if (p->err == TIDE_OK)
        p->err = tide_page_prefetch(p->reader->block, &tide_bloom_page_type, pages, count,
                                    p->reader->diag);
    TIDE_ASSERT(count > 0); /* The caller needs the page of the first chunk. */
    return from;
}

/* Returns those of `terms` that a page may have for a chunk. */
static uint64_t terms_in(struct tide_slice page, uint32_t chunk, uint64_t hash, uint64_t terms)
{
    for (uint64_t left = terms; left != 0; left &= left - 1) {
        const unsigned bit = (unsigned)__builtin_ctzll(left);

        if (!tide_bloom_has(page, tide_bloom_item(hash ^ bit, chunk)))
            terms &= ~(UINT64_C(1) << bit);
    }
    return terms;
}

static void lookup_in_block(struct pruner *p, uint64_t hash)
{
    struct tide_cached_page *page = NULL;
    uint64_t offset = 0;
    size_t prefetched = 0;

    for (size_t i = 0;
         p->err == TIDE_OK && p->lookups < LOOKUPS_MAX && i < p->selection->chunk_count; i++) {
        const struct tide_logs_chunk_info *chunk = &p->selection->chunks[i];
        uint64_t *terms = &p->candidates[i].terms;
        struct tide_extent extent;

        if (chunk->filter.pages == 0)
            *terms = 0;
        if (*terms == 0)
            continue;
        if (i >= prefetched)
            prefetched = pages_prefetch(p, hash, i);
        extent = tide_bloom_page(&chunk->filter, tide_bloom_item(hash, 0));
        if (p->err == TIDE_OK && (page == NULL || extent.offset != offset)) {
            tide_page_unref(page);
            page = NULL;
            offset = extent.offset;
            p->err = tide_page_load(p->reader->block, &tide_bloom_page_type, extent, &page,
                                    p->reader->diag);
        }
        if (p->err == TIDE_OK)
            *terms = terms_in(((struct tide_bytes_page *)page)->bytes, chunk->number, hash, *terms);
    }
    p->lookups += page != NULL;
    tide_page_unref(page);
}

/* Clears the `terms` that each chunk does not have. */
static void lookup(struct pruner *p, uint64_t hash)
{
    if (p->filters == NULL) {
        lookup_in_block(p, hash);
        return;
    }
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        p->candidates[i].terms =
            terms_in((struct tide_slice){p->filters[i]->bits, p->filters[i]->len}, 0, hash,
                     p->candidates[i].terms);
}

/* Returns whether a leaf has a set of values that can be looked up. No index has the empty one,
 * which would be the first. */
static bool has_values(const struct tide_predicate *leaf)
{
    return leaf->op == TIDE_PREDICATE_IN && leaf->text_count > 0 &&
           leaf->text_count <= LOOKUPS_MAX && leaf->texts[0].len > 0;
}

/* ---- Labels. These functions, and those for text, clear is_open where a leaf may hold. ---- */

static void test_streams(struct pruner *p, const struct tide_predicate *leaf)
{
    const struct tide_ranges *selected = &p->selection->streams;
    struct tide_ranges labeled = {.memory.limits = p->reader->limits};
    struct tide_slice literals[LOOKUPS_MAX] = {{(const uint8_t *)"", 0}};
    /* Unless the leaf has a set of values, this finds the streams with any value. */
    struct tide_matcher matcher = {.op = TIDE_MATCH_NE,
                                   .name = leaf->name,
                                   .kind = TIDE_MATCH_LITERALS,
                                   .literals = literals,
                                   .literal_count = 1};

    if (has_values(leaf)) {
        matcher.op = leaf->text_count == 1 ? TIDE_MATCH_EQ : TIDE_MATCH_RE;
        matcher.literal_count = leaf->text_count;
        memcpy(literals, leaf->texts, leaf->text_count * sizeof(*literals));
    }
    matcher.value = literals[0];
    for (size_t i = 0; p->err == TIDE_OK && i < selected->count; i++)
        p->err = tide_ranges_add(&labeled, tide_ranges_at(selected, i).first,
                                 tide_ranges_at(selected, i).end);
    if (p->err == TIDE_OK)
        p->err = tide_block_index_match(p->reader, &matcher, 1, &labeled);
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        if (tide__logs_ranges_intersect(&labeled, p->selection->chunks[i].streams))
            p->candidates[i].is_open = false;
    tide_ranges_deinit(&labeled);
}

/* Keeps the `terms` of the chunks that may have metadata of a name. Only chunks with a text index
 * have the names. */
static void require_name(struct pruner *p, struct tide_slice name)
{
    struct candidate *c = p->candidates;

    for (size_t i = 0; i < p->selection->chunk_count; i++) {
        c[i].has_word =
            c[i].terms != 0 && p->selection->chunks[i].text_index == TIDE_LOGS_INDEX_NONE;
        c[i].terms = c[i].terms != 0 && !c[i].has_word;
    }
    lookup(p, tide__logs_name_hash(name));
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        c[i].terms |= c[i].has_word;
}

/* Testing the name removes false positives of a value, and spares the lookups of several. */
static void test_metadata(struct pruner *p, const struct tide_predicate *leaf)
{
    const size_t count = p->selection->chunk_count;
    const size_t value_count = has_values(leaf) ? leaf->text_count : 0;
    struct candidate *c = p->candidates;

    for (size_t i = 0; i < count; i++)
        c[i].terms = c[i].is_open;
    if (value_count == 1)
        lookup(p, tide__logs_pair_hash((struct tide_label){leaf->name, leaf->texts[0]}));
    require_name(p, leaf->name);
    for (size_t i = 0; i < count; i++) {
        c[i].may_have_needle = c[i].terms != 0;
        c[i].is_open &= !c[i].may_have_needle || value_count > 1;
    }
    for (size_t n = 0; value_count > 1 && n < value_count; n++) {
        for (size_t i = 0; i < count; i++)
            c[i].terms = c[i].may_have_needle && c[i].is_open;
        lookup(p, tide__logs_pair_hash((struct tide_label){leaf->name, leaf->texts[n]}));
        for (size_t i = 0; i < count; i++)
            c[i].is_open &= c[i].terms == 0;
    }
}

/* ---- Text ---- */

/* Clears may_have_needle for the chunks without a word. Unless it is whole, it may be a part of
 * one. */
static void require_word(struct pruner *p, struct tide_slice word, bool is_whole)
{
    const struct tide_logs_chunk_info *chunks = p->selection->chunks;
    const size_t count = p->selection->chunk_count;
    const uint64_t same = UINT64_C(1) << tide__logs_length_class(word.len);
    const uint64_t longer = is_whole ? 0 : UINT64_MAX << tide__logs_length_class(word.len + 1);
    const bool is_term = !tide__logs_is_fraction(word);
    struct candidate *c = p->candidates;

    TIDE_ASSERT(word.len > 0);
    if (!is_whole && tide__logs_trigram_hash(word, 0) == 0)
        return;
    for (size_t i = 0; i < count; i++)
        c[i].terms =
            c[i].may_have_needle && is_term && chunks[i].text_index == TIDE_LOGS_INDEX_WORDS;
    lookup(p, tide__logs_word_hash(word));
    for (size_t i = 0; i < count; i++) {
        c[i].has_word = c[i].terms != 0;
        c[i].terms = 0;
        if (c[i].may_have_needle && !c[i].has_word)
            c[i].terms =
                is_term && chunks[i].text_index == TIDE_LOGS_INDEX_WORDS ? longer : longer | same;
        if (word.ptr[0] >= 0x80)
            c[i].terms = c[i].terms != 0;
    }
    for (size_t at = 0; at < word.len; at += 1 + word.len / (WORD_TRIGRAMS_MAX + 1))
        if (tide__logs_trigram_hash(word, at) != 0)
            lookup(p, tide__logs_trigram_hash(word, at));
    for (size_t i = 0; i < count; i++)
        c[i].may_have_needle = c[i].has_word || c[i].terms != 0;
}

static void test_needle(struct pruner *p, const struct tide_predicate *leaf,
                        struct tide_slice needle)
{
    struct tide_slice rest, word;

    TIDE_ASSERT(p->err == TIDE_OK); /* It would be lost below. */
    tide_buf_reset(&p->folded);
    tide__logs_fold(needle, &p->folded);
    p->err = p->folded.failed ? TIDE_ERR_NO_MEMORY : tide_query_check(p->reader->limits);
    rest = tide_buf_view(&p->folded);
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        p->candidates[i].may_have_needle = p->candidates[i].is_open;
    for (size_t n = 0; n < NEEDLE_WORDS_MAX && (word = tide__logs_word_next(&rest)).len > 0; n++)
        /* Parsers replace escapes and invalid bytes, so only ASCII words are as they were stored.
         */
        if (word.ptr[0] < 0x80 || leaf->source == TIDE_LOGS_FIELD_LINE)
            require_word(p, word,
                         leaf->op == TIDE_PREDICATE_IN ||
                             (rest.len > 0 &&
                              (leaf->op == TIDE_PREDICATE_PREFIX || word.ptr > p->folded.ptr)));
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        p->candidates[i].is_open &= !p->candidates[i].may_have_needle;
}

static void test_text(struct pruner *p, const struct tide_predicate *leaf)
{
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        if (p->selection->chunks[i].text_index == TIDE_LOGS_INDEX_NONE)
            p->candidates[i].is_open = false;
    for (size_t i = 0; p->err == TIDE_OK && i < leaf->text_count; i++)
        test_needle(p, leaf, leaf->texts[i]);
}

/* ---- Predicates ---- */

static void narrow(void *context, const struct tide_predicate *leaf, enum tide_truth excluded,
                   bool *chunks)
{
    struct pruner *p = context;
    const bool is_label =
        leaf->source == TIDE_LOGS_FIELD_STREAM || leaf->source == TIDE_LOGS_FIELD_METADATA;

    /* A filter never knows that a leaf holds for all entries. */
    if (excluded == TIDE_TRUTH_YES || p->err != TIDE_OK ||
        (leaf->source == TIDE_LOGS_FIELD_STREAM && p->filters != NULL) ||
        (!is_label && (leaf->op == TIDE_PREDICATE_EXISTS || leaf->text_count > LOOKUPS_MAX)))
        return;
    p->err = tide_query_check(p->reader->limits);
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        p->candidates[i].is_open = chunks[i];
    if (leaf->source == TIDE_LOGS_FIELD_STREAM)
        test_streams(p, leaf);
    else if (leaf->source == TIDE_LOGS_FIELD_METADATA)
        test_metadata(p, leaf);
    else
        test_text(p, leaf);
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        chunks[i] &= !p->candidates[i].is_open;
}

/* Removes chunks from the selection. */
static enum tide_err prune(struct pruner *p, const struct tide_predicate *predicate)
{
    struct tide_logs_selection *selection = p->selection;
    const size_t count = selection->chunk_count;
    struct tide_query_memory memory = {.limits = p->reader->limits};
    bool *chunks;

    if (predicate == NULL || count == 0)
        return TIDE_OK;
    p->candidates = tide_query_memory_calloc(&memory, count, sizeof(*p->candidates), &p->err);
    chunks = tide_query_memory_calloc(&memory, count, 1 + TIDE_PREDICATE_SCRATCH_ARRAYS, &p->err);
    if (chunks != NULL) {
        memset(chunks, true, count);
        (void)tide_predicate_select(
            predicate, &(struct tide_predicate_selector){count, chunks + count, narrow, p}, chunks);
        selection->chunk_count = 0;
        for (size_t i = 0; i < count; i++)
            if (chunks[i])
                selection->chunks[selection->chunk_count++] = selection->chunks[i];
    }
    tide_buf_deinit(&p->folded);
    tide_query_memory_deinit(&memory);
    return p->err;
}

enum tide_err tide__logs_chunks_prune(const struct tide_block_index_reader *reader,
                                      const struct tide_logs_block_query *query,
                                      struct tide_logs_selection *selection)
{
    return prune(&(struct pruner){.reader = reader, .selection = selection}, query->predicate);
}

enum tide_err tide_logs_term_filters_test(const struct tide_logs_term_filter *const *filters,
                                          size_t count, const struct tide_predicate *predicate,
                                          struct tide_query_limits *limits, bool *may_match)
{
    const struct tide_block_index_reader reader = {.limits = limits};
    struct tide_logs_selection all = {.chunk_count = count, .memory.limits = limits};
    enum tide_err err = TIDE_OK;

    all.chunks = tide_query_memory_calloc(&all.memory, count, sizeof(*all.chunks), &err);
    for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
        all.chunks[i] = (struct tide_logs_chunk_info){.number = i, .text_index = filters[i]->level};
        may_match[i] = false;
    }
    if (err == TIDE_OK)
        err = prune(&(struct pruner){.reader = &reader, .selection = &all, .filters = filters},
                    predicate);
    for (size_t i = 0; err == TIDE_OK && i < all.chunk_count; i++)
        may_match[all.chunks[i].number] = true;
    tide_query_memory_deinit(&all.memory);
    return err;
}
