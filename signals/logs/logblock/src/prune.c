/* Removes the chunks of a selection that the Bloom filters exclude.
 *
 * A filter may have a term that its chunk lacks, but never lacks one that the chunk has. So a chunk
 * is removed only when a term that each match needs is missing. Whenever a limit keeps us from
 * looking a term up, it counts as present.
 *
 * A chunk must pass each pair and each condition of the query, and passes a condition if it may
 * have one of its needles. It may have a needle only if it may have all words of it. A word in the
 * middle of a needle is a whole word of the line. The first and the last may be part of a longer
 * one:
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
    bool passes;          /* The current pair or condition. */
};

struct pruner {
    const struct tide_block_index_reader *reader;
    struct tide_logs_selection *selection;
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

/* Clears the `terms` that each chunk does not have. */
static void lookup(struct pruner *p, uint64_t hash)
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
        for (uint64_t left = *terms; p->err == TIDE_OK && left != 0; left &= left - 1) {
            const unsigned bit = (unsigned)__builtin_ctzll(left);

            if (!tide_bloom_page_has(page, tide_bloom_item(hash ^ bit, chunk->number)))
                *terms &= ~(UINT64_C(1) << bit);
        }
    }
    p->lookups += page != NULL;
    tide_page_unref(page);
}

/* Keeps the chunks that have passed, and begins the next test. */
static void keep_passed(struct pruner *p)
{
    size_t kept = 0;

    for (size_t i = 0; i < p->selection->chunk_count; i++) {
        if (p->candidates[i].passes)
            p->selection->chunks[kept++] = p->selection->chunks[i];
        p->candidates[i].passes = false;
    }
    p->selection->chunk_count = kept;
}

/* ---- Labels ---- */

/* Gets the selected streams that have a label, with any value if that is empty. */
static enum tide_err streams_with(const struct tide_block_index_reader *reader,
                                  const struct tide_ranges *selected, struct tide_label pair,
                                  struct tide_ranges *out)
{
    const struct tide_matcher matcher = {.op = pair.value.len > 0 ? TIDE_MATCH_EQ : TIDE_MATCH_NE,
                                         .name = pair.name,
                                         .value = pair.value,
                                         .kind = TIDE_MATCH_LITERALS,
                                         .literals = &pair.value,
                                         .literal_count = 1};
    enum tide_err err = tide_query_check(reader->limits);

    for (size_t i = 0; err == TIDE_OK && i < selected->count; i++)
        err = tide_ranges_add(out, tide_ranges_at(selected, i).first,
                              tide_ranges_at(selected, i).end);
    return err == TIDE_OK ? tide_block_index_match(reader, &matcher, 1, out) : err;
}

/* Passes the chunks that may have such a label, as metadata or in a selected stream. Testing its
 * name removes false positives, but only chunks with a text index have the names. */
static void pass_by_label(struct pruner *p, struct tide_label pair, bool tests_name)
{
    struct tide_ranges labeled = {.memory.limits = p->reader->limits};

    TIDE_ASSERT(p->err == TIDE_OK); /* The next line would lose an error. */
    p->err = streams_with(p->reader, &p->selection->streams, pair, &labeled);
    for (size_t i = 0; i < p->selection->chunk_count; i++) {
        p->candidates[i].passes |=
            tide__logs_ranges_intersect(&labeled, p->selection->chunks[i].streams);
        p->candidates[i].terms = !p->candidates[i].passes;
    }
    tide_ranges_deinit(&labeled);
    if (pair.value.len > 0)
        lookup(p, tide__logs_pair_hash(pair));
    if (tests_name)
        lookup(p, tide__logs_name_hash(pair.name));
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        p->candidates[i].passes |= p->candidates[i].terms != 0;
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

static void pass_by_needle(struct pruner *p, const struct tide_logs_condition *condition,
                           struct tide_slice needle)
{
    struct tide_slice rest, word;

    TIDE_ASSERT(p->err == TIDE_OK); /* It would be lost below. */
    tide_buf_reset(&p->folded);
    tide__logs_fold(needle, &p->folded);
    p->err = p->folded.failed ? TIDE_ERR_NO_MEMORY : tide_query_check(p->reader->limits);
    rest = tide_buf_view(&p->folded);
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        p->candidates[i].may_have_needle = !p->candidates[i].passes;
    for (size_t n = 0; n < NEEDLE_WORDS_MAX && (word = tide__logs_word_next(&rest)).len > 0; n++)
        /* Parsers replace escapes and invalid bytes, so only ASCII words are as they were stored.
         */
        if (word.ptr[0] < 0x80 || condition->label.name.len == 0)
            require_word(p, word,
                         condition->is_field || (word.ptr > p->folded.ptr && rest.len > 0));
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        p->candidates[i].passes |= p->candidates[i].may_have_needle;
}

static void pass_by_condition(struct pruner *p, const struct tide_logs_condition *condition)
{
    for (size_t i = 0; i < p->selection->chunk_count; i++)
        p->candidates[i].passes = p->selection->chunks[i].text_index == TIDE_LOGS_INDEX_NONE;
    if (condition->label.name.len > 0)
        pass_by_label(p, condition->label, true);
    for (size_t i = 0; p->err == TIDE_OK && i < condition->needle_count; i++)
        pass_by_needle(p, condition, condition->needles[i]);
}

enum tide_err tide__logs_chunks_prune(const struct tide_block_index_reader *reader,
                                      const struct tide_logs_block_query *query,
                                      struct tide_logs_selection *selection)
{
    const size_t tests = query->pair_count + query->condition_count;
    struct tide_query_memory memory = {.limits = reader->limits};
    struct pruner p = {.reader = reader, .selection = selection};

    if (tests > 0)
        p.candidates = tide_query_memory_calloc(&memory, selection->chunk_count,
                                                sizeof(*p.candidates), &p.err);
    for (size_t i = 0; p.err == TIDE_OK && i < tests && selection->chunk_count > 0; i++) {
        if (i < query->pair_count)
            pass_by_label(&p, query->pairs[i], false);
        else
            pass_by_condition(&p, &query->conditions[i - query->pair_count]);
        keep_passed(&p);
    }
    tide_buf_deinit(&p.folded);
    tide_query_memory_deinit(&memory);
    return p.err;
}
