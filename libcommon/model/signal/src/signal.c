#include "tide/signal/signal.h"

#include "tide/signal/admission_ops.h"
#include "tide/signal/archive_ops.h"
#include "tide/signal/comparison_ops.h"

#include <string.h>

typedef void (*any_operation)(void);

/* Returns whether a table has all its operations. It consists of pointers to functions alone, which
 * POSIX gives the same representation whatever their type. */
static bool is_whole(const void *table, size_t bytes)
{
    for (size_t at = 0; at < bytes; at += sizeof(any_operation)) {
        any_operation operation;

        memcpy(&operation, (const uint8_t *)table + at, sizeof(operation));
        if (operation == NULL)
            return false;
    }
    return true;
}

const char *tide_signal_incomplete_table(const struct tide_signal *signal)
{
#define TABLE(field) #field, signal->field, sizeof(*signal->field)
    const struct {
        const char *name;
        const void *table;
        size_t bytes;
        enum { REQUIRED, OPTIONAL } need;
    } tables[] = {
        {TABLE(lifecycle), REQUIRED},    {TABLE(pushes), REQUIRED},      {TABLE(heads), REQUIRED},
        {TABLE(deletions), REQUIRED},    {TABLE(checkpoints), REQUIRED}, {TABLE(flushes), REQUIRED},
        {TABLE(bulk), OPTIONAL},         {TABLE(references), OPTIONAL},  {TABLE(series), OPTIONAL},
        {TABLE(owners), OPTIONAL},       {TABLE(admission), OPTIONAL},   {TABLE(expiry), OPTIONAL},
        {TABLE(comparisons), OPTIONAL},  {TABLE(backfills), OPTIONAL},   {TABLE(vacuums), OPTIONAL},
        {TABLE(split_copies), OPTIONAL}, {TABLE(repacking), OPTIONAL},   {TABLE(archive), OPTIONAL},
        {TABLE(totals), OPTIONAL},
    };
#undef TABLE
    const size_t count = sizeof(tables) / sizeof(tables[0]);

    /* The tables of blocks and of reads are not in the list. */
    static_assert(sizeof(*signal) - offsetof(struct tide_signal, lifecycle) ==
                      (sizeof(tables) / sizeof(tables[0]) + 2) * sizeof(void *),
                  "each table of struct tide_signal needs a row above");
    for (size_t i = 0; i < count; i++) {
        if (tables[i].table == NULL && tables[i].need == REQUIRED)
            return tables[i].name;
        if (tables[i].table != NULL && !is_whole(tables[i].table, tables[i].bytes))
            return tables[i].name;
    }
    return NULL;
}
