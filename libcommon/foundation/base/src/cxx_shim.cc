#include "cxx_shim_private.h"
#include "mem_private.h"

#include <algorithm>
#include <charconv>
#include <cstring>
#include <map>
#include <memory>
#include <new>
#include <string>
#include <vector>

#include <re2/re2.h>

/* Set while a failed allocation must reach the caller as an error instead of waiting for memory. */
static thread_local bool may_fail;

struct MayFail {
    MayFail()
    {
        may_fail = true;
    }
    ~MayFail()
    {
        may_fail = false;
    }
};

static void wait_for_memory()
{
    if (may_fail)
        throw std::bad_alloc();
    tide__mem_wait();
}

void tide__cxx_nofail(void)
{
    std::set_new_handler(wait_for_memory);
}

static const RE2 *cast(const void *re2)
{
    return static_cast<const RE2 *>(re2);
}

tide__re2_result tide__re2_new(const char *pattern, size_t len, bool is_lean, void **out,
                               char *error)
{
    try {
        const MayFail here;
        const auto bytes = static_cast<int64_t>(len);
        const int64_t usual =
            std::max(bytes * TIDE__RE2_BYTES_EACH,
                     std::clamp<int64_t>(bytes * TIDE__RE2_BYTES_AUTOMATON, TIDE__RE2_BYTES_MIN,
                                         TIDE__RE2_BYTES_LARGE));
        const int64_t most = std::max<int64_t>(usual, TIDE__RE2_BYTES_LARGE);
        RE2::Options options;

        options.set_log_errors(false);
        options.set_dot_nl(true);
        options.set_max_mem(is_lean ? TIDE__RE2_BYTES_LEAN : usual);
        auto re2 = std::make_unique<RE2>(re2::StringPiece(pattern, len), options);
        while (re2->error_code() == RE2::ErrorPatternTooLarge && options.max_mem() < most) {
            options.set_max_mem(is_lean ? std::min(2 * options.max_mem(), most) : most);
            re2 = std::make_unique<RE2>(re2::StringPiece(pattern, len), options);
        }
        if (!re2->ok()) {
            size_t error_len = std::min<size_t>(re2->error().size(), TIDE__RE2_ERROR_BYTES - 1);

            memcpy(error, re2->error().data(), error_len);
            error[error_len] = '\0';
            return TIDE__RE2_BAD_PATTERN;
        }
        *out = re2.release();
        return TIDE__RE2_OK;
    } catch (...) {
        return TIDE__RE2_NO_MEMORY;
    }
}

void tide__re2_free(void *re2)
{
    delete static_cast<RE2 *>(re2);
}

int tide__re2_instructions(const void *re2)
{
    return cast(re2)->ProgramSize();
}

size_t tide__re2_bytes_max(const void *re2)
{
    return static_cast<size_t>(cast(re2)->options().max_mem());
}

bool tide__re2_match(const void *re2, const char *text, size_t len)
{
    try {
        const MayFail here;
        return cast(re2)->Match(re2::StringPiece(text, len), 0, len, RE2::ANCHOR_BOTH, nullptr, 0);
    } catch (...) {
        return false;
    }
}

static bool match_from(const void *re2, const char *text, size_t len, size_t start,
                       RE2::Anchor anchor, tide__re2_text *groups, int group_max)
{
    try {
        const MayFail here;
        re2::StringPiece few[TIDE__RE2_GROUPS_FEW];
        std::vector<re2::StringPiece> many(
            group_max > TIDE__RE2_GROUPS_FEW ? static_cast<size_t>(group_max) : 0);
        re2::StringPiece *pieces = many.empty() ? few : many.data();

        if (!cast(re2)->Match(re2::StringPiece(text, len), start, len, anchor, pieces, group_max))
            return false;
        for (int i = 0; i < group_max; i++)
            groups[i] = {pieces[i].data(), pieces[i].size()};
        return true;
    } catch (...) {
        return false;
    }
}

bool tide__re2_match_groups(const void *re2, const char *text, size_t len, tide__re2_text *groups,
                            int group_max)
{
    return match_from(re2, text, len, 0, RE2::ANCHOR_BOTH, groups, group_max);
}

bool tide__re2_find(const void *re2, const char *text, size_t len, size_t start,
                    tide__re2_text *groups, int group_max)
{
    return match_from(re2, text, len, start, RE2::UNANCHORED, groups, group_max);
}

int tide__re2_group_count(const void *re2)
{
    return cast(re2)->NumberOfCapturingGroups();
}

tide__re2_text tide__re2_group_name(const void *re2, int group)
{
    try {
        const MayFail here;
        const auto &names = cast(re2)->CapturingGroupNames();
        const auto name = names.find(group);

        if (name != names.end())
            return {name->second.data(), name->second.size()};
    } catch (...) {
        return {nullptr, 0};
    }
    return {nullptr, 0};
}

int tide__re2_group_named(const void *re2, const char *name, size_t len,
                          const tide__re2_text *groups)
{
    try {
        const MayFail here;
        const re2::StringPiece wanted(name, len);

        for (const auto &group : cast(re2)->CapturingGroupNames())
            if (wanted == group.second && groups[group.first].ptr != nullptr)
                return group.first;
    } catch (...) {
        return -1;
    }
    return -1;
}

bool tide__re2_range(const void *re2, char *low, size_t *low_len, char *high, size_t *high_len)
{
    try {
        const MayFail here;
        std::string min;
        std::string max;

        if (!cast(re2)->PossibleMatchRange(&min, &max, TIDE__RE2_RANGE_BYTES_MAX))
            return false;
        if (min.size() > TIDE__RE2_RANGE_BYTES_MAX || max.size() > TIDE__RE2_RANGE_BYTES_MAX)
            return false;
        memcpy(low, min.data(), min.size());
        memcpy(high, max.data(), max.size());
        *low_len = min.size();
        *high_len = max.size();
        return true;
    } catch (...) {
        return false;
    }
}

size_t tide__double_to_text(double v, char *text)
{
    return static_cast<size_t>(
        std::to_chars(text, text + 32, v, std::chars_format::scientific).ptr - text);
}

tide__double_result tide__double_from_text(const char *text, size_t len, double *out)
{
    std::from_chars_result result = std::from_chars(text, text + len, *out);

    if (result.ptr != text + len)
        return TIDE__DOUBLE_BAD;
    if (result.ec == std::errc::result_out_of_range)
        return TIDE__DOUBLE_OUT_OF_RANGE;
    return result.ec == std::errc() ? TIDE__DOUBLE_OK : TIDE__DOUBLE_BAD;
}
