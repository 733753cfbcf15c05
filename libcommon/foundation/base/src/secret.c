#include "tide/base/secret.h"

#include "tide/base/user_text.h"

enum tide_err tide_secret_read(const struct tide_secret *secret, size_t file_bytes_max,
                               struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_buf path = {0};
    enum tide_err err;

    if (secret->text.len > 0 || secret->path.len == 0) {
        tide_buf_slice(out, secret->text);
        return tide_buf_ok(out);
    }
    tide_buf_slice(&path, secret->path);
    tide_buf_byte(&path, '\0');
    err = tide_buf_ok(&path);
    if (err == TIDE_OK)
        err = tide_user_text_read((const char *)path.ptr, file_bytes_max, out, diag);
    tide_buf_deinit(&path);
    return err;
}
