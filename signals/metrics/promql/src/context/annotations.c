/* Warnings and infos of a query. Functions in any thread add them, often the same one for each
 * series. Each distinct text is kept once, and the total number is limited, because clients such as
 * Grafana show all of them. */
#include "eval_private.h"

#include "tide/base/mem.h"
#include "tide/base/utf8.h"

#include <stdarg.h>
#include <stdio.h>

void tide__annotations_init(struct tide__annotations *annotations)
{
    *annotations = (struct tide__annotations){.count = 0};
    (void)pthread_mutex_init(&annotations->lock, NULL);
}

void tide__annotations_deinit(struct tide__annotations *annotations)
{
    for (size_t i = 0; i < annotations->count; i++)
        tide_mem_free(annotations->list[i]);
    tide_mem_free(annotations->list);
    (void)pthread_mutex_destroy(&annotations->lock);
}

/* Gets the line and column of a byte in the query, both from 1. */
static void annotation_place(struct tide_slice text, uint32_t at, unsigned *line, unsigned *column)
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

static int compare_annotation(const struct tide__annotation *annotation, bool info,
                              struct tide_slice text)
{
    if (annotation->info != info)
        return annotation->info ? 1 : -1;
    return tide_slice_cmp(tide__annotation_text(annotation), text);
}

/* Adds an annotation to the sorted list, unless it is there. A full list keeps the first
 * annotations in alphabetical order, so that it does not matter which came first. If there is no
 * memory, the annotation is lost. The query will soon fail for the same reason. */
static void annotation_add_locked(struct tide__annotations *annotations, bool info,
                                  struct tide_slice text)
{
    void *list = annotations->list;
    struct tide__annotation *annotation;
    size_t at = 0;

    for (size_t end = annotations->count; at < end;) {
        size_t middle = at + (end - at) / 2;
        int order = compare_annotation(annotations->list[middle], info, text);

        if (order == 0)
            return;
        if (order < 0)
            at = middle + 1;
        else
            end = middle;
    }
    if (at == TIDE__ANNOTATIONS_MAX ||
        tide_mem_grow(&list, &annotations->capacity, annotations->count + 1,
                      sizeof(struct tide__annotation *)) != TIDE_OK)
        return;
    annotations->list = list;
    annotation = tide_mem_alloc(sizeof(*annotation) + text.len);
    if (annotation == NULL)
        return;
    annotation->info = info;
    annotation->len = text.len;
    memcpy(annotation->text, text.ptr, text.len);
    if (annotations->count == TIDE__ANNOTATIONS_MAX)
        tide_mem_free(annotations->list[--annotations->count]);
    memmove(&annotations->list[at + 1], &annotations->list[at],
            (annotations->count - at) * sizeof(struct tide__annotation *));
    annotations->list[at] = annotation;
    annotations->count++;
}

void tide__annotation_keep(struct tide__eval *eval, bool info, struct tide_slice text)
{
    (void)pthread_mutex_lock(&eval->annotations.lock);
    annotation_add_locked(&eval->annotations, info, text);
    (void)pthread_mutex_unlock(&eval->annotations.lock);
}

void tide__annotate_list(struct tide__eval *eval, bool info, struct tide_promql_range pos,
                         const char *format, va_list arguments)
{
    char text[TIDE__ANNOTATION_BYTES_MAX];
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
        while (len > 0 && tide_utf8_is_continuation((uint8_t)text[len]))
            len--; /* Do not cut a character in half. */
    }
    annotation_place(eval->settings.text, pos.start, &line, &column);
    more = snprintf(text + len, sizeof(text) - len, " (%u:%u)", line, column);
    if (more < 0)
        return;
    len += (size_t)more;
    tide__annotation_keep(eval, info, (struct tide_slice){(const uint8_t *)text, len});
}

void tide__annotate(struct tide__eval *eval, bool info, struct tide_promql_range pos,
                    const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    tide__annotate_list(eval, info, pos, format, arguments);
    va_end(arguments);
}

/* ---- Lists of annotations ---- */

void tide__annotations_clear(struct tide__annotations *annotations)
{
    while (annotations->count > 0)
        tide_mem_free(annotations->list[--annotations->count]);
}

void tide__annotations_swap(struct tide__annotations *a, struct tide__annotations *b)
{
    struct tide__annotation **const list = a->list;
    const size_t count = a->count, capacity = a->capacity;

    a->list = b->list;
    a->count = b->count;
    a->capacity = b->capacity;
    b->list = list;
    b->count = count;
    b->capacity = capacity;
}

void tide__annotations_join(struct tide__annotations *annotations,
                            const struct tide__annotations *more)
{
    for (size_t i = 0; i < more->count; i++)
        annotation_add_locked(annotations, more->list[i]->info,
                              tide__annotation_text(more->list[i]));
}

bool tide__annotations_equal(const struct tide__annotations *a, const struct tide__annotations *b)
{
    if (a->count != b->count)
        return false;
    for (size_t i = 0; i < a->count; i++)
        if (compare_annotation(a->list[i], b->list[i]->info, tide__annotation_text(b->list[i])) !=
            0)
            return false;
    return true;
}
