/* Begins and ends the context of an evaluation, and keeps its error. */
#include "eval_private.h"

#include <stdarg.h>
#include <stdio.h>

enum tide_err tide__eval_init(struct tide__eval *eval, struct tide_query_limits *limits)
{
    eval->limits = eval->memory.limits = eval->lasting.limits = limits;
    (void)pthread_mutex_init(&eval->fail_lock, NULL);
    tide__annotations_init(&eval->annotations);
    eval->memory.arena = tide_arena_new(0);
    return eval->memory.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__eval_deinit(struct tide__eval *eval)
{
    tide__annotations_deinit(&eval->annotations);
    for (size_t slot = 0; slot < eval->slot_count; slot++)
        tide_query_memory_deinit(&eval->slot_memory[slot]);
    tide_query_memory_deinit(&eval->lasting);
    tide_query_memory_deinit(&eval->memory);
    (void)pthread_mutex_destroy(&eval->fail_lock);
}

enum tide_err tide__eval_fail(struct tide__eval *eval, enum tide_err err, const char *format, ...)
{
    char text[sizeof(eval->diag.text)];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    (void)pthread_mutex_lock(&eval->fail_lock);
    tide_diag_set(&eval->diag, "%s", text);
    (void)pthread_mutex_unlock(&eval->fail_lock);
    return err;
}

enum tide_err tide__eval_check(struct tide__eval *eval)
{
    enum tide_err err = tide_query_check(eval->limits);

    if (err == TIDE_ERR_TIMEOUT)
        return tide__eval_fail(eval, err, "query timed out in expression evaluation");
    if (err == TIDE_ERR_CANCELED)
        return tide__eval_fail(eval, err, "query was canceled in expression evaluation");
    return err;
}
