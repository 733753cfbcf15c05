/* The files of the web application, embedded in the program. */
#ifndef TIDE_WEB_WEB_H
#define TIDE_WEB_WEB_H

#include <stddef.h>

struct tide_web_file {
    const char *path; /* The path of the URL, for example "/" or "/icon.svg". */
    const char *content_type;
    const unsigned char *bytes;
    size_t len;
};

/* All files. The path of the last entry is NULL. */
extern const struct tide_web_file tide_web_files[];

/* The report page of `bench` and `capacity`, which is not served: the HTML before its JSON, and the
 * HTML after it. */
extern const char tide_web_report_head[], tide_web_report_tail[];

#endif
