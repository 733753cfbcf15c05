#include "tide/cluster/settings.h"

static bool key_ok(struct tide_slice key)
{
    for (size_t i = 0; i < key.len; i++)
        if (key.ptr[i] <= ' ' || key.ptr[i] > '~')
            return false;
    return key.len > 0;
}

static bool value_ok(struct tide_slice value)
{
    for (size_t i = 0; i < value.len; i++)
        if (value.ptr[i] < ' ' || value.ptr[i] == 0x7f)
            return false;
    return tide_slice_is_utf8(value);
}

bool tide_settings_next(struct tide_slice *rest, struct tide_setting *out)
{
    const size_t end = tide_slice_find(*rest, TIDE_SLICE("\n"));
    const struct tide_slice line = {rest->ptr, end < rest->len ? end : 0};
    const size_t sign = tide_slice_find(line, TIDE_SLICE("="));

    if (sign >= line.len)
        return false;
    out->key = (struct tide_slice){line.ptr, sign};
    out->value = (struct tide_slice){line.ptr + sign + 1, line.len - sign - 1};
    *rest = (struct tide_slice){rest->ptr + end + 1, rest->len - end - 1};
    return true;
}

bool tide_settings_valid(struct tide_slice settings)
{
    struct tide_slice last = {NULL, 0};
    struct tide_setting setting;

    if (settings.len > TIDE_SETTINGS_BYTES_MAX)
        return false;
    while (tide_settings_next(&settings, &setting)) {
        if (!key_ok(setting.key) || !value_ok(setting.value) ||
            tide_slice_cmp(last, setting.key) >= 0)
            return false;
        last = setting.key;
    }
    return settings.len == 0;
}

struct tide_slice tide_settings_get(struct tide_slice settings, struct tide_slice key)
{
    struct tide_setting setting;

    while (tide_settings_next(&settings, &setting))
        if (tide_slice_eq(setting.key, key))
            return setting.value;
    return (struct tide_slice){NULL, 0};
}

/* ---- Comparing ---- */

bool tide_settings_next_pair(struct tide_slice *left, struct tide_slice *right,
                             struct tide_setting_pair *out)
{
    struct tide_slice left_rest = *left, right_rest = *right;
    struct tide_setting a, b;
    const bool has_left = tide_settings_next(&left_rest, &a);
    const bool has_right = tide_settings_next(&right_rest, &b);

    *out = (struct tide_setting_pair){{NULL, 0}, {NULL, 0}, {NULL, 0}};
    if (has_left && (!has_right || tide_slice_cmp(a.key, b.key) <= 0)) {
        out->key = a.key;
        out->left = a.value;
        *left = left_rest;
    }
    if (has_right && (!has_left || tide_slice_cmp(b.key, a.key) <= 0)) {
        out->key = b.key;
        out->right = b.value;
        *right = right_rest;
    }
    return has_left || has_right;
}

bool tide_setting_values_equal(struct tide_slice a, struct tide_slice b)
{
    return a.ptr == NULL || b.ptr == NULL ? a.ptr == b.ptr : tide_slice_eq(a, b);
}

bool tide_settings_next_difference(struct tide_slice *left, struct tide_slice *right,
                                   struct tide_setting_pair *out)
{
    while (tide_settings_next_pair(left, right, out))
        if (!tide_setting_values_equal(out->left, out->right))
            return true;
    return false;
}

struct tide_slice tide_setting_text(struct tide_slice value)
{
    return value.ptr == NULL ? TIDE_SLICE("unset") : value;
}

/* ---- Changing ---- */

static void add(struct tide_slice key, struct tide_slice value, struct tide_buf *out)
{
    tide_buf_slice(out, key);
    tide_buf_byte(out, '=');
    tide_buf_slice(out, value);
    tide_buf_byte(out, '\n');
}

/* Applies changes whose values, unless they are empty, begin with a prefix of so many bytes. */
static void apply(struct tide_slice settings, struct tide_slice changes, size_t prefix_bytes,
                  struct tide_buf *out)
{
    struct tide_setting_pair pair;

    while (tide_settings_next_pair(&settings, &changes, &pair)) {
        const struct tide_slice change = pair.right;

        if (change.ptr == NULL)
            add(pair.key, pair.left, out);
        else if (change.len > 0)
            add(pair.key, (struct tide_slice){change.ptr + prefix_bytes, change.len - prefix_bytes},
                out);
    }
}

void tide_settings_merge(struct tide_slice settings, struct tide_slice changes,
                         struct tide_buf *out)
{
    apply(settings, changes, 0, out);
}

void tide_settings_patch(struct tide_slice settings, struct tide_slice patch, struct tide_buf *out)
{
    apply(settings, patch, strlen("+"), out);
}

void tide_settings_patch_add(struct tide_slice key, struct tide_slice value, struct tide_buf *out)
{
    tide_buf_slice(out, key);
    tide_buf_str(out, value.ptr == NULL ? "=" : "=+");
    tide_buf_slice(out, value);
    tide_buf_byte(out, '\n');
}

void tide_settings_diff(struct tide_slice from, struct tide_slice to, struct tide_buf *out)
{
    struct tide_setting_pair pair;

    while (tide_settings_next_difference(&from, &to, &pair))
        tide_settings_patch_add(pair.key, pair.right, out);
}
