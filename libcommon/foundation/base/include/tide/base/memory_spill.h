/* Spilling: what a process allocates beyond its budget goes into a mapped file, whose pages the
 * kernel can evict. So heads that are larger than the container make it slow, and do not get it
 * killed. docs/design/memory.md has the reasons.
 *
 * No caller of tide/base/mem.h has to know where its memory is. Threads: any, for all functions. */
#ifndef TIDE_BASE_MEMORY_SPILL_H
#define TIDE_BASE_MEMORY_SPILL_H

#include <stddef.h>
#include <stdint.h>

/* None of these functions may use tide/base/mem.h. The last three are called only after an
 * allocation has succeeded. */
struct tide_spill_file {
    /* Returns NULL if the file cannot grow. bytes is not 0. */
    void *(*allocate)(size_t bytes, bool is_zeroed);
    /* Returns how much memory of the file is in use. Each tick of the budget calls it, so it must
     * not wait for the disk. */
    uint64_t (*bytes)(void);
    /* Returns whether an address is in the file. */
    bool (*has)(const void *memory);
    void (*free)(void *memory);
    /* Ends the process if a page of the file has been lost. */
    void (*verify)(void);
};

/* Sets the file, which is borrowed, after the budget has been set. With NULL, which is the default,
 * nothing is spilled. */
void tide_memory_spill_to(const struct tide_spill_file *file);
/* Says how much pinned memory the process is about to need. If that does not fit, spilling begins
 * early, and so most of the memory remains for queries and for the pages of the file that are in
 * use. The expectation ends when the memory has exceeded the budget, or after some minutes. */
void tide_memory_spill_expect(uint64_t pinned_bytes);
bool tide_memory_spill_is_expected(void);
/* Ends the process if the disk has lost a page of the file, so that memory may have wrong content.
 * Call it after serializing data, and before committing or sending it. It costs one system call,
 * and nothing in a process that has never spilled. */
void tide_memory_spill_verify(void);
/* Returns whether new allocations go into the file. */
bool tide_memory_is_spilling(void);
/* Returns the memory in the file at the last tick of the budget. It is part of the pinned memory.
 */
uint64_t tide_memory_spilled_bytes(void);

#endif
