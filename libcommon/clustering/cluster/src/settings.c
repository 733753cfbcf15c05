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

static void add(const struct tide_setting *setting, struct tide_buf *out)
{
    tide_buf_slice(out, setting->key);
    tide_buf_byte(out, '=');
    tide_buf_slice(out, setting->value);
    tide_buf_byte(out, '\n');
}

void tide_settings_merge(struct tide_slice settings, struct tide_slice changes,
                         struct tide_buf *out)
{
    struct tide_setting old, change;
    bool has_old = tide_settings_next(&settings, &old);
    bool has_change = tide_settings_next(&changes, &change);

    while (has_old || has_change) {
        const int order = !has_old ? 1 : !has_change ? -1 : tide_slice_cmp(old.key, change.key);

        if (order < 0)
            add(&old, out);
        else if (change.value.len > 0)
            add(&change, out);
        if (order <= 0)
            has_old = tide_settings_next(&settings, &old);
        if (order >= 0)
            has_change = tide_settings_next(&changes, &change);
    }
}
