#include "tide/manifest/backups.h"

#include "tide/base/hash.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/object/claim.h"

#include <inttypes.h>
#include <stdio.h>

/* The parts of a chain. Its lower 32 bits are random. */
#define SOURCE_MASK (UINT64_MAX << 34)
#define IS_OF_ONE_TENANT ((uint64_t)1 << 33)
#define IS_INCOMPLETE ((uint64_t)1 << 32)

uint64_t tide_manifest_backup_chain(uint64_t identity_seed, struct tide_slice tenant,
                                    bool is_incomplete, uint32_t random)
{
    return (tide_hash64(tenant, identity_seed) & SOURCE_MASK) |
           (tenant.len > 0 ? IS_OF_ONE_TENANT : 0) | (is_incomplete ? IS_INCOMPLETE : 0) | random;
}

bool tide_manifest_is_backup_of(struct tide_manifest_id id, uint64_t identity_seed,
                                struct tide_slice tenant)
{
    return (id.chain & ~IS_INCOMPLETE) ==
           tide_manifest_backup_chain(identity_seed, tenant, false, (uint32_t)id.chain);
}

/* A title ends with the random half of the chain. */
static bool has_title(struct tide_manifest_id id, const char *title)
{
    char end[sizeof("-01234567")];

    snprintf(end, sizeof(end), "-%08" PRIx32, (uint32_t)id.chain);
    return tide_slice_ends(tide_slice_str(title), tide_slice_str(end));
}

static bool matches(struct tide_backup_choice choice, struct tide_manifest_id id)
{
    if (choice.title != NULL)
        return has_title(id, choice.title);
    return (id.chain & (IS_OF_ONE_TENANT | IS_INCOMPLETE)) == 0 &&
           (choice.identity_seed == NULL ||
            tide_manifest_is_backup_of(id, *choice.identity_seed, TIDE_SLICE("")));
}

/* Tells a new reader of the reasons why the chosen backup may not be the one that is meant. If the
 * choice must be certain, these are an error. */
static enum tide_err check_others(const struct tide_manifest_list *backups, size_t chosen,
                                  bool must_be_certain, struct tide_diag *diag)
{
    const uint64_t chain = backups->list[chosen].id.chain;
    size_t foreign = 0, incomplete = 0;

    for (size_t i = 0; i < backups->count; i++) {
        const uint64_t other = backups->list[i].id.chain;

        if ((other & IS_OF_ONE_TENANT) != 0)
            continue;
        if ((other & SOURCE_MASK) != (chain & SOURCE_MASK))
            foreign++;
        else if (i > chosen)
            incomplete++;
    }
    if (foreign + incomplete > 0 && must_be_certain)
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "the place also has %zu backups of other installations, and %zu newer but incomplete "
            "ones: name one in blocks.backup, as `tidemark restore --list` shows it",
            foreign, incomplete);
    if (foreign + incomplete > 0)
        tide_log(TIDE_LOG_WARN, "manifest",
                 "serving the newest complete backup; blocks.backup chooses another",
                 "title_ends_with=%08" PRIx32
                 " of_other_installations=%zu newer_but_incomplete=%zu",
                 (uint32_t)chain, foreign, incomplete);
    return TIDE_OK;
}

/* Gets the id of the newest backup that fits the choice. */
static enum tide_err choose(struct tide_objects *store, struct tide_backup_choice choice,
                            struct tide_manifest_id *out, struct tide_diag *diag)
{
    struct tide_manifest_list backups = {0};
    size_t end;
    enum tide_err err = tide_manifests_list(store, 0, &backups, diag);

    end = err == TIDE_OK ? backups.count : 0;
    while (end > 0 && !matches(choice, backups.list[end - 1].id))
        end--;
    if (end > 0)
        *out = backups.list[end - 1].id;
    if (end > 0 && choice.title == NULL && choice.identity_seed == NULL)
        err = check_others(&backups, end - 1, choice.must_be_certain, diag);
    tide_mem_free(backups.list);
    if (err != TIDE_OK || end > 0)
        return err;
    return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "the store has no complete backup %s",
                         choice.title != NULL ? choice.title
                                              : "of all tenants: name another in blocks.backup");
}

enum tide_err tide_manifests_list_chosen(struct tide_objects *store,
                                         struct tide_backup_choice choice, uint32_t shard,
                                         struct tide_manifest_list *out, struct tide_diag *diag)
{
    struct tide_manifest_id id = {0, 0};
    bool holds_backups = false;
    size_t kept = 0;
    enum tide_err err = TIDE_OK;

    if (tide_objects_is_read_only(store))
        err = tide_objects_holds_backups(store, &holds_backups, diag);
    /* The choice comes first, so that the listing has all that was written before its shard 0. */
    if (err == TIDE_OK && holds_backups)
        err = choose(store, choice, &id, diag);
    if (err == TIDE_OK)
        err = tide_manifests_list(store, shard, out, diag);
    if (err != TIDE_OK || !holds_backups)
        return err;
    for (size_t i = 0; i < out->count; i++)
        if (tide_manifest_id_compare(out->list[i].id, id) == 0)
            out->list[kept++] = out->list[i];
    out->count = kept;
    if (kept == 0) /* An empty list would be taken for a shard without data. */
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "the backup lacks the manifest of shard %" PRIu32, shard);
    return TIDE_OK;
}
