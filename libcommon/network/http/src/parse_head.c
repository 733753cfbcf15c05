/* Parses the request line and the header fields of an HTTP/1.1 request. */
#include "parse_private.h"

#include "tide/base/ascii.h"
#include "tide/base/text.h"

/* Headers that decide where the body ends or whose data it is. They may occur only once, because a
 * proxy might have used the other one (RFC 9112, section 6.3). */
enum single_header {
    /* From here on, a header may be repeated with the same value. */
    HOST,
    CONTENT_LENGTH,
    TRANSFER_ENCODING,
    CONTENT_TYPE,
    CONTENT_ENCODING,
    TENANT,
    ORIGIN,
    AUTHORIZATION,
    SINGLE_HEADERS
};

static const char *const single_headers[SINGLE_HEADERS] = {
    "Host",          "Content-Length", "Transfer-Encoding", "Content-Type", "Content-Encoding",
    "X-Scope-OrgID", "Origin",         "Authorization"};

/* ---- Characters and text ---- */

/* RFC 9110, section 5.6.2. */
static bool is_token(uint8_t c)
{
    return tide_is_alnum(c) || tide_is_one_of(c, "!#$%&'*+-.^_`|~");
}

struct tide_slice tide__http_list_next(struct tide_slice *list, uint8_t separator)
{
    return tide_slice_trim(tide_slice_split(list, separator));
}

/* ---- End of the head ---- */

size_t tide__http_head_end(struct tide_slice bytes, size_t *seen)
{
    while (*seen < bytes.len) {
        const uint8_t *lf = memchr(bytes.ptr + *seen, '\n', bytes.len - *seen);
        size_t next;

        if (lf == NULL) {
            *seen = bytes.len;
            return 0;
        }
        next = (size_t)(lf - bytes.ptr) + 1;
        if (next < bytes.len && bytes.ptr[next] == '\n')
            return next + 1;
        if (next + 1 < bytes.len && bytes.ptr[next] == '\r' && bytes.ptr[next + 1] == '\n')
            return next + 2;
        if (next == bytes.len || (next + 1 == bytes.len && bytes.ptr[next] == '\r')) {
            *seen = next - 1; /* The next byte decides whether the head ends here. */
            return 0;
        }
        *seen = next;
    }
    return 0;
}

/* ---- Lines ---- */

/* Takes the next line from *text. All lines of a head must end the same way, in CR LF or, as in
 * requests typed by hand, in LF. A proxy might take a single LF among lines with CR LF for a part
 * of a value. Returns false if the endings differ. */
static bool next_line(struct tide_slice *text, bool ends_in_cr, struct tide_slice *line)
{
    *line = tide_slice_split(text, '\n');
    if (ends_in_cr != (line->len > 0 && line->ptr[line->len - 1] == '\r'))
        return false;
    if (ends_in_cr)
        line->len--;
    return line->len == 0 || memchr(line->ptr, '\r', line->len) == NULL;
}

static bool is_target(struct tide_slice target)
{
    for (size_t i = 0; i < target.len; i++)
        if (target.ptr[i] <= ' ' || target.ptr[i] == 0x7f)
            return false;
    return target.len > 0;
}

static int parse_request_line(struct tide_slice line, struct tide__http_head *out,
                              struct tide_diag *diag)
{
    struct tide_slice version;

    out->method = tide_slice_split(&line, ' ');
    out->target = tide_slice_split(&line, ' ');
    version = line;
    for (size_t i = 0; i < out->method.len; i++)
        if (!is_token(out->method.ptr[i]))
            out->method.len = 0;
    if (out->method.len == 0 || !is_target(out->target) ||
        !tide_slice_starts(version, TIDE_SLICE("HTTP/")) || version.len != 8 ||
        version.ptr[6] != '.') {
        tide_diag_set(diag, "malformed request line");
        return 400;
    }
    if (version.ptr[5] != '1' || version.ptr[7] < '0' || version.ptr[7] > '9') {
        tide_diag_set(diag, "unsupported HTTP version %.*s: use HTTP/1.1",
                      TIDE_SLICE_ARGS(version));
        return 505;
    }
    out->is_1_0 = version.ptr[7] == '0';
    out->keeps_alive = !out->is_1_0;
    return 0;
}

bool tide__http_field_next(struct tide_slice *fields, struct tide_slice *name,
                           struct tide_slice *value)
{
    struct tide_slice line = tide_slice_split(fields, '\n');

    if (line.len > 0 && line.ptr[line.len - 1] == '\r')
        line.len--;
    if (line.len == 0)
        return false;
    *name = tide_slice_split(&line, ':');
    *value = tide_slice_trim(line);
    return true;
}

static bool check_field(struct tide_slice line, struct tide_diag *diag)
{
    struct tide_slice value = line;
    const struct tide_slice name = tide_slice_split(&value, ':');
    size_t i = 0;

    /* Refuses a blank before the colon, and lines that continue the previous one. */
    while (i < name.len && is_token(name.ptr[i]))
        i++;
    if (name.len == 0 || i < name.len || name.len == line.len) {
        tide_diag_set(diag, "malformed header line: expected a name and a colon");
        return false;
    }
    for (i = 0; i < value.len; i++)
        if ((value.ptr[i] < ' ' && value.ptr[i] != '\t') || value.ptr[i] == 0x7f) {
            tide_diag_set(
                diag, "control character in header %.*s",
                TIDE_SLICE_ARGS(((struct tide_slice){name.ptr, name.len < 100 ? name.len : 100})));
            return false;
        }
    return true;
}

/* ---- Meaning of headers ---- */

static bool parse_length(struct tide_slice value, uint64_t *out)
{
    *out = 0;
    for (size_t i = 0; i < value.len; i++) {
        const uint64_t digit = (uint64_t)(value.ptr[i] - '0');

        if (value.ptr[i] < '0' || value.ptr[i] > '9')
            return false;
        *out = *out > (UINT64_MAX - digit) / 10 ? UINT64_MAX : *out * 10 + digit;
    }
    return value.len > 0;
}

static void parse_connection(struct tide_slice value, struct tide__http_head *out)
{
    bool closes = false;

    while (value.len > 0) {
        const struct tide_slice option = tide__http_list_next(&value, ',');

        if (tide_equal_fold(option, TIDE_SLICE("keep-alive")))
            out->keeps_alive = true;
        closes = closes || tide_equal_fold(option, TIDE_SLICE("close"));
    }
    if (closes)
        out->keeps_alive = false;
}

static int parse_single(enum single_header which, struct tide_slice value,
                        struct tide__http_head *out, struct tide_diag *diag)
{
    if (which == CONTENT_LENGTH && !parse_length(value, &out->body_bytes)) {
        tide_diag_set(diag, "Content-Length is not a number");
        return 400;
    }
    if (which == TRANSFER_ENCODING) {
        if (!tide_equal_fold(value, TIDE_SLICE("chunked"))) {
            tide_diag_set(diag, "transfer encoding is not supported");
            return 501;
        }
        out->is_chunked = true;
    }
    return 0;
}

/* Processes one header. seen has the values of all single headers so far; ptr is NULL if there was
 * none. */
static int parse_field(struct tide_slice name, struct tide_slice value,
                       struct tide_slice seen[SINGLE_HEADERS], struct tide__http_head *out,
                       struct tide_diag *diag)
{
    for (unsigned i = 0; i < SINGLE_HEADERS; i++) {
        if (!tide_equal_fold(name, tide_slice_str(single_headers[i])))
            continue;
        if (seen[i].ptr != NULL && i >= CONTENT_TYPE && tide_slice_eq(seen[i], value))
            return 0;
        if (seen[i].ptr != NULL) {
            tide_diag_set(diag, "header %s is repeated", single_headers[i]);
            return 400;
        }
        seen[i] = value;
        return parse_single((enum single_header)i, value, out, diag);
    }
    if (tide_equal_fold(name, TIDE_SLICE("Connection"))) {
        parse_connection(value, out);
    } else if (tide_equal_fold(name, TIDE_SLICE("Expect"))) {
        out->expects_continue = tide_equal_fold(value, TIDE_SLICE("100-continue"));
        if (!out->expects_continue) {
            tide_diag_set(diag, "unsupported Expect header: only 100-continue is supported");
            return 417;
        }
    }
    return 0;
}

int tide__http_head_parse(struct tide_slice text, struct tide__http_head *out,
                          struct tide_diag *diag)
{
    const uint8_t *first_end = memchr(text.ptr, '\n', text.len);
    const bool ends_in_cr =
        first_end != NULL && first_end > text.ptr && first_end[-1] == (uint8_t)'\r';
    struct tide_slice line;
    struct tide_slice seen[SINGLE_HEADERS] = {{NULL, 0}};
    int status;

    *out = (struct tide__http_head){.is_1_0 = false};
    if (!next_line(&text, ends_in_cr, &line))
        goto mixed;
    status = parse_request_line(line, out, diag);
    out->fields = text;
    while (status == 0) {
        struct tide_slice value;

        if (!next_line(&text, ends_in_cr, &line))
            goto mixed;
        if (line.len == 0)
            break;
        if (!check_field(line, diag))
            return 400;
        value = line;
        line = tide_slice_split(&value, ':');
        status = parse_field(line, tide_slice_trim(value), seen, out, diag);
    }
    if (status != 0)
        return status;
    out->lacks_length = seen[CONTENT_LENGTH].ptr == NULL && !out->is_chunked;
    if (seen[CONTENT_LENGTH].ptr != NULL && out->is_chunked)
        tide_diag_set(diag, "both Content-Length and Transfer-Encoding");
    else if (out->is_chunked && out->is_1_0)
        tide_diag_set(diag, "HTTP/1.0 has no Transfer-Encoding");
    else if (seen[HOST].ptr == NULL && !out->is_1_0)
        tide_diag_set(diag, "header Host is missing");
    else
        return 0;
    return 400;

mixed:
    tide_diag_set(diag, "the lines of the head do not all end in CR LF");
    return 400;
}
