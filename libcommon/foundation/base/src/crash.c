#define _GNU_SOURCE /* sigaltstack() */

#include "tide/base/crash.h"

#include "tide/base/file.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#define NOTE_BYTES_MAX 4096u
#define SIGNAL_COUNT 5

static const int signals[SIGNAL_COUNT] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT};
static struct sigaction previous_actions[SIGNAL_COUNT];
static _Atomic int file = -1;
static thread_local const struct tide_crash_scope *volatile current;

static void on_crash(int number, siginfo_t *info, void *context)
{
    const struct tide_crash_scope *scope = current;
    /* Signals that a process has sent have no positive code. abort() sends one, too. */
    const bool is_sent = info->si_code <= 0;

    (void)context;
    if (scope != NULL && (!is_sent || info->si_pid == getpid()))
        tide_crash_file_write(scope->note);
    for (int i = 0; i < SIGNAL_COUNT; i++)
        (void)sigaction(signals[i], &previous_actions[i], NULL);
    if (is_sent) /* A fault happens again by itself. */
        (void)raise(number);
}

enum tide_err tide_crash_file_open(const char *path, struct tide_buf *previous,
                                   struct tide_diag *diag)
{
    const struct sigaction action = {.sa_sigaction = on_crash, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0640);
    enum tide_err err;

    if (fd < 0)
        return tide_file_failure(diag, "open", path, errno);
    err = tide_file_read(path, NOTE_BYTES_MAX, previous, diag);
    if (err != TIDE_OK) {
        (void)close(fd);
        return err;
    }
    file = fd;
    for (int i = 0; i < SIGNAL_COUNT; i++)
        (void)sigaction(signals[i], &action, &previous_actions[i]);
    return TIDE_OK;
}

void tide_crash_file_clear(void)
{
    if (file >= 0)
        (void)!ftruncate(file, 0);
}

/* The signal handler calls this, too. */
void tide_crash_file_write(struct tide_slice note)
{
    if (file >= 0 && ftruncate(file, 0) == 0)
        (void)!pwrite(file, note.ptr, note.len, 0);
}

void tide_crash_scope_begin(struct tide_crash_scope *scope, struct tide_slice note)
{
    const stack_t stack = {.ss_sp = scope->stack, .ss_size = sizeof(scope->stack)};
    stack_t before;

    scope->note = note;
    /* A sanitizer gives each thread such a stack already. */
    scope->has_stack = file >= 0 && sigaltstack(NULL, &before) == 0 &&
                       (before.ss_flags & SS_DISABLE) != 0 && sigaltstack(&stack, NULL) == 0;
    current = scope;
}

void tide_crash_scope_end(struct tide_crash_scope *scope)
{
    current = NULL;
    if (scope->has_stack)
        (void)sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
}

struct tide_slice tide_crash_scope_note(void)
{
    return current != NULL ? current->note : (struct tide_slice){0};
}
