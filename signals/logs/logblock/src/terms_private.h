/* The terms under which the Bloom filter of a block has the text of a chunk: its words, and their
 * trigrams, each together with the length of its word. A text occurs only as a word, or inside of a
 * longer word that has all its trigrams. The length makes that test work for ids, too: they have
 * every trigram, but none of them is longer than another. Layout: docs/format/log-block.md. */
#ifndef TIDE_LOGBLOCK_TERMS_PRIVATE_H
#define TIDE_LOGBLOCK_TERMS_PRIVATE_H

#include "tide/logblock/block.h"

/* ---- Terms. Blocks store their hashes, so none of this may change. ---- */

/* Appends a text with its ASCII letters in lower case. The next functions take such texts. */
void tide__logs_fold(struct tide_slice text, struct tide_buf *out);
/* Returns the next word, or an empty one at the end. */
struct tide_slice tide__logs_word_next(struct tide_slice *rest);
/* Returns whether a word is like 12.5ms or 07.123z. Most lines have new ones, and few searches look
 * for them, so they have only trigrams. */
bool tide__logs_is_fraction(struct tide_slice word);
uint64_t tide__logs_word_hash(struct tide_slice word);
/* Returns the hash of the trigram at an offset of a word, or 0 if there is none. Its term is this
 * hash XOR the length class of an ASCII word. Other words have none: each search with (?i)k looks
 * for the Kelvin sign, and 60 lookups of this one trigram would give a false positive in 3 % of the
 * chunks. */
uint64_t tide__logs_trigram_hash(struct tide_slice word, size_t at);
/* Returns a number below 64 that never falls as the length rises. */
unsigned tide__logs_length_class(size_t len);
/* The term that says that an entry has metadata of this name. */
uint64_t tide__logs_name_hash(struct tide_slice name);

/* ---- The terms of a chunk ---- */

/* What a filter has under one number: a chunk of a block, or several pushes. */
struct tide__logs_text {
    uint32_t number;
    const struct tide_slice *chunks; /* They are encoded. Without any, the decoder has one open. */
    size_t count, raw_bytes;
    bool adds_pairs; /* The pairs of metadata are not among the items yet. */
};

/* Adds the terms of a text. *level is the highest that is wanted, and becomes the highest that its
 * size pays for. Leaves the last chunk open in the decoder. Errors: those of the decoder. */
TIDE_CHECK_RESULT enum tide_err tide__logs_terms_add(struct tide_bloom_items *items,
                                                     const struct tide__logs_text *text,
                                                     struct tide_logs_decoder *decoder,
                                                     enum tide_logs_text_index *level,
                                                     struct tide_diag *diag);

#endif
