/* Requests in InfluxDB's line protocol, as Telegraf, Proxmox and Home Assistant send them. */
#include "line_ingestion_private.h"
#include "write_request_private.h"

#include "tide/codec/json.h"
#include "tide/formats/influx.h"

struct field {
    struct tide_slice series;
    struct tide_slice name;
};

static enum tide_err read_labels(struct tide__lines *lines, const void *series, size_t *count,
                                 const char **why)
{
    const struct field *field = series;

    return tide_influx_labels(field->series, field->name, lines->arena, lines->pairs,
                              lines->pairs_max, count, why);
}

/* Stages the fields of a point. After one whose labels are bad, the others are rejected without
 * reading the tags again, which may be long. */
static enum tide_err add_point(struct tide__lines *lines, const struct tide_influx *in)
{
    const struct tide_hash128 series = tide_hash128(in->series, lines->seed);
    enum tide_err err = TIDE_OK;

    tide__client_errors_note_ignored(
        &lines->s->outcome->client_errors, in->string_count,
        "fields with a string are not stored; send them as tags, or leave them out");
    for (size_t i = 0; err == TIDE_OK && i < in->field_count; i++) {
        const struct field field = {in->series, in->fields[i].name};
        struct tide__line_sample sample = {.series = &field,
                                           .key = tide_hash128(field.name, series.lo),
                                           .line = in->line,
                                           .ts_ms = in->has_time ? in->ts_ms : lines->head->now_ms,
                                           .fraction_ns = in->fraction_ns,
                                           .bits = in->fields[i].bits};

        sample.key.hi ^= series.hi;
        err = tide__lines_add(lines, &sample);
        if (lines->refused_line == in->line) {
            tide__outcome_reject(lines->s->outcome, TIDE__CLIENT_ERROR_LINE_INVALID,
                                 in->field_count - i - 1);
            break;
        }
    }
    return err;
}

static enum tide_err read_body(struct tide__lines *lines, struct tide_slice body)
{
    struct tide_influx in = {.rest = body, .unit_ns = lines->head->unit_ns};
    const char *why = NULL;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK) {
        err = tide_influx_next(&in, &why);
        lines->s->outcome->samples_received +=
            err == TIDE_OK ? in.field_count + in.invalid_count : (size_t)(err == TIDE_ERR_INVALID);
        if (err == TIDE_OK && in.invalid_count > 0)
            tide__lines_reject(lines, in.line, (uint32_t)in.invalid_count, why);
        if (err == TIDE_OK)
            err = add_point(lines, &in);
        else if (err == TIDE_ERR_INVALID) {
            tide__lines_reject(lines, in.line, 1, why);
            err = TIDE_OK;
        }
    }
    tide_influx_deinit(&in);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err stage(struct tide__stager *s, struct tide_slice body)
{
    struct tide__lines lines = {.s = s, .labels = read_labels};

    return tide__lines_stage(&lines, body, read_body);
}

/* Writes an error as both versions of InfluxDB do. Telegraf sends a request again unless the error
 * says that it was written in part, so a response that requests a retry must not say it. */
static const char *write_response(void *caller, int status, const char *text,
                                  const struct tide__write_outcome *outcome, struct tide_buf *body)
{
    const struct tide__lines_params *head = caller;
    struct tide_json json = tide_json(body);
    struct tide_buf message = {0};

    if (status >= 500 || status == 429)
        tide_http_add_header(head->x, "Retry-After", "1");
    if (text == NULL)
        return "application/json";
    if (outcome->samples_refused > 0 && status < 500)
        tide_buf_str(&message, "partial write: ");
    tide_buf_str(&message, text);
    tide_json_object_begin(&json);
    tide_json_field_str(&json, "code", status < 500 ? "invalid" : "unavailable");
    tide_json_field_string(&json, "message", tide_buf_view(&message));
    tide_json_field_string(&json, "error", tide_buf_view(&message));
    tide_json_object_end(&json);
    tide_buf_deinit(&message);
    return "application/json";
}

static const struct tide__protocol influx_protocol = {.stage = stage,
                                                      .print = tide__lines_print,
                                                      .respond = write_response,
                                                      .status_ok = 204,
                                                      .last_write_wins = true};

/* Reads the unit of timestamps and the names of the database and the bucket, which become labels.
 */
static enum tide_err read_head(struct tide__lines_params *head, struct tide_diag *diag)
{
    static const struct {
        const char *name;
        int64_t ns;
    } units[] = {{"", 1},
                 {"ns", 1},
                 {"n", 1},
                 {"us", 1000},
                 {"u", 1000},
                 {"\u00b5", 1000},
                 {"ms", 1000000},
                 {"s", 1000000000},
                 {"m", INT64_C(60000000000)},
                 {"h", INT64_C(3600000000000)}};
    static const char *const labels[TIDE__FALLBACK_LABELS] = {"db", "bucket"};
    struct tide_slice unit = {NULL, 0};

    for (size_t i = 0; i < TIDE__FALLBACK_LABELS; i++) {
        head->fallbacks[i].name = tide_slice_str(labels[i]);
        (void)tide_http_param(head->x, labels[i], &head->fallbacks[i].value);
    }
    (void)tide_http_param(head->x, "precision", &unit);
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++)
        if (tide_slice_eq(unit, tide_slice_str(units[i].name))) {
            head->unit_ns = units[i].ns;
            return TIDE_OK;
        }
    return tide_diag_err(diag, TIDE_ERR_INVALID,
                         "precision \"%.*s\" is not one of ns, us, ms, s, m and h",
                         TIDE_SLICE_ARGS(unit));
}

void tide__handle_influx(void *context, struct tide_http_exchange *x)
{
    tide__lines_handle(context, x, &influx_protocol, read_head);
}
