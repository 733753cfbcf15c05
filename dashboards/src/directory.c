/* Dashboards in the files of a directory. */
#include "dashboards_private.h"

#include "tide/base/file.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#define PATH_BYTES_MAX 4400

/* Hidden names are left out: editors and Kubernetes keep their own files there. */
static int is_dashboard(const struct dirent *entry)
{
    return entry->d_name[0] != '.' &&
           tide_slice_ends(tide_slice_str(entry->d_name), TIDE_SLICE(".json"));
}

static void skip(const struct tide__dashboard_visitor *visitor, const struct tide_diag *reason)
{
    if (visitor->skip != NULL)
        visitor->skip(visitor->context, reason->text);
}

/* Returns TIDE_END if the visitor has seen enough. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err visit_file(const char *path, struct tide_json_reader *reader,
                                const struct tide__dashboard_visitor *visitor)
{
    struct tide_diag reason = {""}, why = {""};
    struct tide_buf text = {0};
    struct tide__dashboard dashboard;
    enum tide_err err = tide_file_read(path, TIDE_DASHBOARD_BYTES_MAX, &text, &reason);

    if (err == TIDE_OK) {
        err = tide__dashboard_parse(reader, tide_buf_view(&text), &dashboard, &why);
        tide_diag_set(&reason, "%s: %s", path, why.text);
    }
    if (err == TIDE_OK) {
        err = visitor->visit(visitor->context, &dashboard) ? TIDE_OK : TIDE_END;
    } else if (err != TIDE_ERR_NO_MEMORY) {
        skip(visitor, &reason);
        err = TIDE_OK;
    }
    tide_buf_deinit(&text);
    return err;
}

enum tide_err tide__dashboard_directory_visit(const char *directory,
                                              const struct tide__dashboard_visitor *visitor)
{
    struct tide_json_reader *reader = tide_json_reader_new();
    struct tide_diag reason = {""};
    struct dirent **names = NULL;
    enum tide_err err = TIDE_OK;
    int count;

    if (reader == NULL)
        return TIDE_ERR_NO_MEMORY;
    count = scandir(directory, &names, is_dashboard, alphasort);
    if (count < 0)
        (void)tide_file_failure(&reason, "list", directory, errno);
    else if (count > (int)TIDE__DASHBOARDS_MAX)
        tide_diag_set(&reason, "%s has %d dashboards; only the first %u are read", directory, count,
                      TIDE__DASHBOARDS_MAX);
    if (reason.text[0] != '\0')
        skip(visitor, &reason);
    for (int i = 0; i < count; i++) {
        char path[PATH_BYTES_MAX];

        (void)snprintf(path, sizeof(path), "%s/%s", directory, names[i]->d_name);
        if (err == TIDE_OK && i < (int)TIDE__DASHBOARDS_MAX)
            err = visit_file(path, reader, visitor);
        free(names[i]);
    }
    free(names);
    tide_json_reader_free(reader);
    return err == TIDE_END ? TIDE_OK : err;
}

/* ---- Checking ---- */

static bool accept_dashboard(void *context, const struct tide__dashboard *dashboard)
{
    (void)context;
    (void)dashboard;
    return true;
}

static void keep_first_reason(void *context, const char *reason)
{
    struct tide_diag *first = context;

    if (first->text[0] == '\0')
        tide_diag_set(first, "%s", reason);
}

enum tide_err tide_dashboards_check_directory(const char *directory, struct tide_diag *diag)
{
    struct tide_diag first = {""};
    const struct tide__dashboard_visitor visitor = {accept_dashboard, keep_first_reason, &first};
    const enum tide_err err = tide__dashboard_directory_visit(directory, &visitor);

    if (err == TIDE_OK && first.text[0] != '\0')
        return tide_diag_err(diag, TIDE_ERR_INVALID, "dashboards.directory: %s", first.text);
    return err;
}
