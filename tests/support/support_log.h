/* Captures the log of a unit test. Include it after cmocka.h. */
#ifndef TIDE_SUPPORT_LOG_H
#define TIDE_SUPPORT_LOG_H

#include "tide/base/log.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

static FILE *captured_log;
static int real_stderr;

static inline void capture_log(void)
{
    captured_log = tmpfile();
    real_stderr = dup(STDERR_FILENO);
    assert_true(captured_log != NULL && dup2(fileno(captured_log), STDERR_FILENO) >= 0);
    tide_log_setup(TIDE_LOG_WARN, TIDE_LOG_LOGFMT);
}

/* Ends the capture. Most warnings are logged only once, so the order of tests matters. */
static inline bool has_logged(const char *text)
{
    char log[16384] = "";

    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    assert_true(dup2(real_stderr, STDERR_FILENO) >= 0);
    assert_true(pread(fileno(captured_log), log, sizeof(log) - 1, 0) >= 0);
    close(real_stderr);
    fclose(captured_log);
    return strstr(log, text) != NULL;
}

#endif
