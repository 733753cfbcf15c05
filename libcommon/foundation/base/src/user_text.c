#include "tide/base/user_text.h"

#include "tide/base/file.h"
#include "tide/base/text.h"

const char *tide_user_text(struct tide_slice *text)
{
    const struct tide_slice mark = TIDE_SLICE("\xef\xbb\xbf");

    if (tide_slice_starts(*text, TIDE_SLICE("\xff\xfe")) ||
        tide_slice_starts(*text, TIDE_SLICE("\xfe\xff")))
        return "the text is in UTF-16: save it as UTF-8";
    if (tide_slice_starts(*text, mark))
        *text = tide_slice_from(*text, mark.len);
    return NULL;
}

enum tide_err tide_user_text_read(const char *path, size_t bytes_max, struct tide_buf *out,
                                  struct tide_diag *diag)
{
    const size_t start = out->len;
    const enum tide_err err = tide_file_read(path, bytes_max, out, diag);
    struct tide_slice text;
    const char *why;

    if (err != TIDE_OK)
        return err;
    text = tide_slice_from(tide_buf_view(out), start);
    why = tide_user_text(&text);
    out->len = start;
    if (why != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: %s", path, why);
    /* It is changed in place, so that no copy of a secret is left. */
    for (size_t i = 0; i < text.len; i++)
        if (text.ptr[i] != '\r' || i + 1 == text.len || text.ptr[i + 1] != '\n')
            out->ptr[out->len++] = text.ptr[i];
    return TIDE_OK;
}
