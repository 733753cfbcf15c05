/* Warnings and infos of a query. Functions in any thread add them, often the same one for each
 * series. Each distinct text is kept once, and the total number is limited, because clients such as
 * Grafana show all of them. */
#include "eval_private.h"

#include "tide/base/mem.h"

#include <stdarg.h>
#include <stdio.h>

void tide__notes_init(struct tide__notes *notes)
{
    *notes = (struct tide__notes){.count = 0};
    (void)pthread_mutex_init(&notes->lock, NULL);
}

void tide__notes_deinit(struct tide__notes *notes)
{
    for (size_t i = 0; i < notes->count; i++)
        tide_mem_free(notes->list[i]);
    tide_mem_free(notes->list);
    (void)pthread_mutex_destroy(&notes->lock);
}

/* Gets the line and column of a byte in the query, both from 1. */
static void note_place(struct tide_slice text, uint32_t at, unsigned *line, unsigned *column)
{
    *line = 1;
    *column = 1;
    for (uint32_t i = 0; i < at && i < text.len; i++) {
        if (text.ptr[i] == '\n') {
            (*line)++;
            *column = 1;
        } else {
            (*column)++;
        }
    }
}

static int compare_note(const struct tide__note *note, bool info, struct tide_slice text)
{
    if (note->info != info)
        return note->info ? 1 : -1;
    return tide_slice_cmp(tide__note_text(note), text);
}

/* Adds a note to the sorted list, unless it is there. A full list keeps the first notes in
 * alphabetical order, so that it does not matter which came first. If there is no memory, the note
 * is lost. The query will soon fail for the same reason. */
static void note_add_locked(struct tide__notes *notes, bool info, struct tide_slice text)
{
    void *list = notes->list;
    struct tide__note *note;
    size_t at = 0;

    for (size_t end = notes->count; at < end;) {
        size_t middle = at + (end - at) / 2;
        int order = compare_note(notes->list[middle], info, text);

        if (order == 0)
            return;
        if (order < 0)
            at = middle + 1;
        else
            end = middle;
    }
    if (at == TIDE__NOTES_MAX || tide_mem_grow(&list, &notes->capacity, notes->count + 1,
                                               sizeof(struct tide__note *)) != TIDE_OK)
        return;
    notes->list = list;
    note = tide_mem_alloc(sizeof(*note) + text.len);
    if (note == NULL)
        return;
    note->info = info;
    note->len = text.len;
    memcpy(note->text, text.ptr, text.len);
    if (notes->count == TIDE__NOTES_MAX)
        tide_mem_free(notes->list[--notes->count]);
    memmove(&notes->list[at + 1], &notes->list[at],
            (notes->count - at) * sizeof(struct tide__note *));
    notes->list[at] = note;
    notes->count++;
}

void tide__note_keep(struct tide__eval *eval, bool info, struct tide_slice text)
{
    (void)pthread_mutex_lock(&eval->notes.lock);
    note_add_locked(&eval->notes, info, text);
    (void)pthread_mutex_unlock(&eval->notes.lock);
}

static void note_format(struct tide__eval *eval, bool info, struct tide_promql_range pos,
                        const char *format, va_list arguments) TIDE_PRINTF(4, 0);

static void note_format(struct tide__eval *eval, bool info, struct tide_promql_range pos,
                        const char *format, va_list arguments)
{
    char text[TIDE__NOTE_BYTES_MAX];
    int head = snprintf(text, sizeof(text), "PromQL %s: ", info ? "info" : "warning");
    size_t len = (size_t)head;
    unsigned line;
    unsigned column;
    int more = vsnprintf(text + len, sizeof(text) - len, format, arguments);

    if (more < 0)
        return;
    len += (size_t)more;
    if (len > sizeof(text) - 32) { /* Leave room for the position. */
        len = sizeof(text) - 32;
        while (len > 0 && ((unsigned char)text[len] & 0xc0) == 0x80)
            len--; /* Do not cut a character in half. */
    }
    note_place(eval->query.text, pos.start, &line, &column);
    more = snprintf(text + len, sizeof(text) - len, " (%u:%u)", line, column);
    if (more < 0)
        return;
    len += (size_t)more;
    tide__note_keep(eval, info, (struct tide_slice){(const uint8_t *)text, len});
}

void tide__note_at(struct tide__eval *eval, bool info, struct tide_promql_range pos,
                   const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    note_format(eval, info, pos, format, arguments);
    va_end(arguments);
}

static struct tide_promql_range call_pos(const struct tide__call *call, size_t arg)
{
    /* Prometheus reports this position. */
    if (arg < call->expr->u.call.arg_count)
        return tide_expr_unparen(call->expr->u.call.args[arg])->pos;
    return call->expr->pos;
}

void tide__call_warn(const struct tide__call *call, size_t arg, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    note_format(call->eval, false, call_pos(call, arg), format, arguments);
    va_end(arguments);
}

void tide__call_info(const struct tide__call *call, size_t arg, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    note_format(call->eval, true, call_pos(call, arg), format, arguments);
    va_end(arguments);
}

/* ---- Lists of notes ---- */

void tide__notes_clear(struct tide__notes *notes)
{
    while (notes->count > 0)
        tide_mem_free(notes->list[--notes->count]);
}

void tide__notes_swap(struct tide__notes *a, struct tide__notes *b)
{
    struct tide__note **const list = a->list;
    const size_t count = a->count, capacity = a->capacity;

    a->list = b->list;
    a->count = b->count;
    a->capacity = b->capacity;
    b->list = list;
    b->count = count;
    b->capacity = capacity;
}

void tide__notes_join(struct tide__notes *notes, const struct tide__notes *more)
{
    for (size_t i = 0; i < more->count; i++)
        note_add_locked(notes, more->list[i]->info, tide__note_text(more->list[i]));
}

bool tide__notes_equal(const struct tide__notes *a, const struct tide__notes *b)
{
    if (a->count != b->count)
        return false;
    for (size_t i = 0; i < a->count; i++)
        if (compare_note(a->list[i], b->list[i]->info, tide__note_text(b->list[i])) != 0)
            return false;
    return true;
}
