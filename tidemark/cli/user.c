/* tidemark user: adds users and tokens to the web configuration file. */
#include "cli.h"

#include "tide/auth/auth.h"
#include "tide/auth/user_file.h"
#include "tide/base/file.h"
#include "tide/command/options.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define FILE_BYTES_MAX ((size_t)64 << 20)

static const char usage[] =
    "Usage: tidemark user add|drop-old NAME --web.config.file FILE [options]\n"
    "\n"
    "Edits the users of a web configuration file, and creates it if necessary. Processes that run\n"
    "with the file follow it within a second. The file gets only a hash of each token.\n";

struct arguments {
    const char *path, *name, *rights, *tenants, *url;
    bool adds;
};

/* ---- The file ---- */

/* Writes the new text with the owner and the mode of the old file, which may have private keys. */
static enum tide_err write_text(int fd, const char *path, struct tide_slice text,
                                const struct stat *old, struct tide_diag *diag)
{
    if (old != NULL &&
        (fchown(fd, old->st_uid, old->st_gid) != 0 || fchmod(fd, old->st_mode & 0777) != 0))
        return tide_file_failure(diag, "set the owner of", path, errno);
    while (text.len > 0) {
        const ssize_t written = write(fd, text.ptr, text.len);

        if (written < 0)
            return tide_file_failure(diag, "write", path, errno);
        text = (struct tide_slice){text.ptr + written, text.len - (size_t)written};
    }
    return tide_file_sync(fd, path, diag);
}

static enum tide_err edit_text(const struct arguments *a, struct tide_slice text,
                               struct tide_buf *edited, struct tide_user_token *token,
                               struct tide_diag *diag)
{
    const struct tide_user_request request = {.name = tide_slice_str(a->name),
                                              .rights = tide_slice_str(a->rights),
                                              .tenants = tide_slice_str(a->tenants)};
    struct tide_diag why = {""};
    const enum tide_err err = a->adds ? tide_user_file_add(text, &request, edited, token, &why)
                                      : tide_user_file_drop_old(text, request.name, edited, &why);

    return why.text[0] == '\0' ? err : tide_diag_err(diag, err, "%s: %s", a->path, why.text);
}

/* The new text goes into a file that only one command can create, and which then takes the place of
 * the old one. So no process reads half of it, and no command undoes the change of another. */
static enum tide_err edit_file(const struct arguments *a, struct tide_user_token *token,
                               struct tide_diag *diag)
{
    char resolved[PATH_MAX], lock[PATH_MAX + sizeof(".lock")];
    const char *path = realpath(a->path, resolved) != NULL ? resolved : a->path;
    struct tide_buf text = {0}, edited = {0};
    enum tide_err err = TIDE_OK;
    struct stat old;
    bool exists;
    int fd;

    (void)snprintf(lock, sizeof(lock), "%s.lock", path);
    fd = open(lock, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, access(path, F_OK) == 0 ? 0600 : 0644);
    if (fd < 0 && errno == EEXIST)
        return tide_diag_err(diag, TIDE_ERR_BUSY,
                             "another command is editing the file; if none runs, remove %s", lock);
    if (fd < 0)
        return tide_file_failure(diag, "create", lock, errno);
    exists = stat(path, &old) == 0;
    if (exists)
        err = tide_file_read(path, FILE_BYTES_MAX, &text, diag);
    if (err == TIDE_OK)
        err = edit_text(a, tide_buf_view(&text), &edited, token, diag);
    if (err == TIDE_OK)
        err = write_text(fd, lock, tide_buf_view(&edited), exists ? &old : NULL, diag);
    (void)close(fd);
    if (err == TIDE_OK)
        err = tide_file_rename(lock, path, diag);
    if (err != TIDE_OK)
        (void)unlink(lock);
    tide_buf_deinit(&text);
    tide_buf_deinit(&edited);
    return err;
}

/* ---- What clients need ---- */

static void print_clients(const struct arguments *a, const struct tide_user_token *token)
{
    char host[256] = "localhost", own_url[300];
    const char *url = a->url != NULL ? a->url : own_url;
    int url_len;

    (void)gethostname(host, sizeof(host) - 1);
    (void)snprintf(own_url, sizeof(own_url), "%s://%s:9009", token->has_tls ? "https" : "http",
                   host);
    for (url_len = (int)strlen(url); url_len > 0 && url[url_len - 1] == '/';)
        url_len--;
    printf("This is the token of %s. It is shown only now:\n\n  %s\n", a->name, token->token);
    if ((token->rights & TIDE_RIGHT_WRITE) != 0)
        printf("\nAdd this to prometheus.yml:\n\n"
               "remote_write:\n"
               "  - url: %.*s/api/v1/write\n"
               "    authorization: {credentials: \"%s\"}\n"
               "    send_native_histograms: true\n"
               "    send_exemplars: true\n",
               url_len, url, token->token);
    if ((token->rights & TIDE_RIGHT_READ) != 0)
        printf("\nIn Grafana, add a Prometheus data source with the URL %.*s and basic "
               "authentication.\nThere and in a browser, the user is %s, and the password is the "
               "token.\n",
               url_len, url, a->name);
    if (token->has_tenants)
        puts("\nThe user has several tenants, so clients name one in the header X-Scope-OrgID.");
    puts("\nTidemark's commands read the token from TIDEMARK_TOKEN.");
    if (token->is_second)
        puts("The older token works, too. When no client uses it, run `tidemark user drop-old`.");
}

int user_cli(int argc, char **argv)
{
    struct arguments a = {.rights = "", .tenants = ""};
    const struct tide_option_row rows[] = {
        TIDE_OPTION_SECTION("Commands"),
        {"add NAME", TIDE_OPTION_COMMAND, NULL,
         "Add a user, or a second token of one, and print what Prometheus and Grafana need."},
        {"drop-old NAME", TIDE_OPTION_COMMAND, NULL,
         "Remove the older one of a user's two tokens."},
        TIDE_OPTION_SECTION("Options"),
        {"--web.config.file FILE", TIDE_OPTION_TEXT, &a.path, "The file to edit."},
        {"--rights LIST", TIDE_OPTION_TEXT, &a.rights,
         "Those of a new user, of read, write, rules, dashboards and admin (default: read,write)."},
        {"--tenants LIST", TIDE_OPTION_TEXT, &a.tenants,
         "Those of a new user, or * for all (default: anonymous)."},
        {"--url URL", TIDE_OPTION_TEXT, &a.url,
         "Where clients reach Tidemark (default: port 9009 of this machine)."},
    };
    const struct tide_options *options = TIDE_OPTIONS(usage, rows);
    struct tide_user_token token = {.rights = 0};
    struct tide_diag diag = {{0}};
    int count = 0;
    enum tide_err err;

    if (tide_options_read(options, argc, argv, &count, &diag) != TIDE_OK)
        return tide_options_failure("user", diag.text);
    if (count != 2 || tide_options_command(options, argv[1]) == NULL)
        return tide_options_failure("user", "expected add or drop-old, and the name of a user");
    if (a.path == NULL)
        return tide_options_failure("user", "the file is missing: --web.config.file FILE");
    a.adds = strcmp(argv[1], "add") == 0;
    a.name = argv[2];
    if (!a.adds && (a.rights[0] != '\0' || a.tenants[0] != '\0' || a.url != NULL))
        return tide_options_failure("user", "--rights, --tenants and --url are only for add");
    err = edit_file(&a, &token, &diag);
    if (err != TIDE_OK) {
        fprintf(stderr, "tidemark user: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
        return 1;
    }
    if (a.adds)
        print_clients(&a, &token);
    else
        printf("The older token of %s no longer works.\n", a.name);
    return fflush(stdout) == 0 ? 0 : 1;
}
