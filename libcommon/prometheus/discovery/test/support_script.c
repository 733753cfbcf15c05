#include "support_script.h"

#include "provider_private.h"

#include "tide/base/assert.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"

#include <stdio.h>
#include <unistd.h>

#define SECTION_END TIDE_SLICE("\n====\n")
#define RESPONSE_END TIDE_SLICE("\n----\n")

static struct tide_metric failures = {
    .name = "test_failures_total", .help = "Failed refreshes.", .type = TIDE_METRIC_COUNTER};

/* Returns the text before a separator, or all of it, and moves past both. */
static struct tide_slice take_until(struct tide_slice *text, struct tide_slice separator)
{
    const size_t at = tide_slice_find(*text, separator);
    const struct tide_slice taken = {text->ptr, at == SIZE_MAX ? text->len : at};

    *text = tide_slice_from(*text, at == SIZE_MAX ? text->len : at + separator.len);
    return taken;
}

/* ---- Inputs ---- */

static enum tide_err deliver(const struct tide_http_client_request *request, struct tide_slice body,
                             struct tide_diag *diag)
{
    enum tide_err err;

    if (request->on_body == NULL) {
        tide_buf_slice(request->into, body);
        return tide_buf_ok(request->into);
    }
    /* The network divides a stream anywhere. The separator has taken the last line's end. */
    err = request->on_body(request->context, (struct tide_slice){body.ptr, body.len / 2}, diag);
    if (err == TIDE_OK)
        err = request->on_body(request->context, tide_slice_from(body, body.len / 2), diag);
    if (err == TIDE_OK)
        err = request->on_body(request->context, TIDE_SLICE("\n"), diag);
    return err;
}

/* Returns the status that a response such as "HTTP 429" names, or else 200. */
static int status_of(struct tide_slice response)
{
    int status = 0;

    if (response.len != strlen("HTTP 429") || !tide_slice_starts(response, TIDE_SLICE("HTTP ")))
        return 200;
    for (size_t i = strlen("HTTP "); i < response.len; i++)
        status = status * 10 + (response.ptr[i] & 0xf);
    return status;
}

/* Implements tide__http_responder. */
static enum tide_err respond(void *context, const struct tide_http_client_request *request,
                             struct tide_http_client_response *out, struct tide_diag *diag)
{
    struct script *script = context;
    const size_t logged = strlen(script->urls);
    struct tide_slice body;
    enum tide_err err = TIDE_OK;

    snprintf(script->urls + logged, sizeof(script->urls) - logged, "%s\n", request->url);
    if (script->input.len == 0 && request->on_body != NULL)
        return TIDE_END; /* This ends the watch as if its version had expired. */
    if (script->input.len == 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the script has no response");
    body = take_until(&script->input, RESPONSE_END);
    out->is_transport_error = tide_slice_eq(body, TIDE_SLICE("CUT"));
    if (out->is_transport_error)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the connection was cut");
    if (status_of(body) == 200)
        err = deliver(request, body, diag);
    if (err == TIDE_OK)
        out->status = status_of(body);
    return err;
}

/* A refresh gets only its provider, so the DNS response is passed here. */
static struct tide_slice dns_response;

static enum tide_err refresh_from_dns_response(struct tide__provider *p, struct tide_diag *diag)
{
    const enum tide_err err = tide__dns_read(p, dns_response, diag);

    return err == TIDE_OK ? tide__provider_put(p, p->spec.location) : err;
}

static void refresh_dns(struct tide__provider *p, struct tide_slice response)
{
    dns_response = response;
    p->spec.refresh = refresh_from_dns_response;
    (void)tide__discovery_refresh(p);
    p->spec.refresh = tide__dns_refresh;
}

/* Lets the provider read a temporary file, never one that the script names. */
static void refresh_file(struct tide__provider *p, struct tide_slice content)
{
    const struct tide_slice pattern = p->spec.location;
    char path[64];
    FILE *file;
    size_t written;

    snprintf(path, sizeof(path), "/tmp/tide-discovery-%ld.%s", (long)getpid(),
             tide_slice_ends(pattern, TIDE_SLICE(".json")) ? "json" : "yml");
    file = fopen(path, "wb");
    TIDE_ASSERT(file != NULL);
    written = fwrite(content.ptr, 1, content.len, file);
    fclose(file);
    TIDE_ASSERT(written == content.len);
    p->spec.location = tide_slice_str(path);
    (void)tide__discovery_refresh(p);
    p->spec.location = pattern;
    unlink(path);
}

/* ---- Scripts ---- */

static void ignore_change(void *context)
{
    (void)context;
}

enum tide_err script_open(struct script *script, struct tide_slice text)
{
    static const struct tide_yaml_key keys[] = {TIDE_SD_YAML_KEYS(0)};
    const struct tide_discovery_options options = {
        .component = "test", .failures = &failures, .changed = ignore_change, .context = script};
    struct tide_diag diag = {""};
    struct tide_yaml yaml = {.arena = tide_arena_new(0), .advice = tide_sd_advice, .diag = &diag};
    const struct yaml_node_s *root = NULL;
    enum tide_err err;

    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    script->arena = yaml.arena;
    if (script->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_yaml_open(&yaml, take_until(&text, SECTION_END), &root);
    if (err == TIDE_OK)
        err = TIDE_YAML_KEYS(&yaml, root, keys, &script->configs);
    tide_yaml_close(&yaml);
    TIDE_ASSERT(err != TIDE_ERR_INVALID || diag.text[0] != '\0');
    script->refreshes = text;
    if (err == TIDE_OK)
        err = tide_discovery_new(&options, &script->discovery);
    if (err == TIDE_OK)
        tide__discovery_set_offline(script->discovery, respond);
    return err;
}

enum tide_err script_run(struct script *script)
{
    const enum tide_err err = tide_discovery_require(script->discovery, &script->configs);
    struct tide_slice rest = script->refreshes;

    script->failure = (struct tide_diag){""};
    /* The next run must start all providers in their order, or the sections would go to others. */
    while (err != TIDE_OK && tide__discovery_provider(script->discovery, 0) != NULL)
        tide_discovery_prune(script->discovery);
    if (tide__discovery_provider(script->discovery, 0) == NULL)
        return err;
    /* A script begins with lists, also when it runs for the second time. */
    for (size_t i = 0; tide__discovery_provider(script->discovery, i) != NULL; i++)
        tide_buf_reset(&tide__discovery_provider(script->discovery, i)->resource_version);
    for (size_t turn = 0; rest.len > 0; turn++) {
        struct tide__provider *p;

        if (tide__discovery_provider(script->discovery, turn) == NULL)
            turn = 0;
        p = tide__discovery_provider(script->discovery, turn);
        script->input = take_until(&rest, SECTION_END);
        if (p->spec.refresh == tide__dns_refresh)
            refresh_dns(p, script->input);
        else if (p->spec.refresh == tide__files_refresh)
            refresh_file(p, script->input);
        else
            (void)tide__discovery_refresh(p);
        tide_diag_set(&script->failure, "%s", p->status.error.text);
    }
    return TIDE_OK;
}

void script_close(struct script *script)
{
    tide_discovery_free(script->discovery);
    tide_arena_free(script->arena);
}
