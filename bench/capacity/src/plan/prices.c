#include "capacity_private.h"

#include <math.h>
#include <stdio.h>

#define GIB 1073741824.0

static bool is_price(double price)
{
    return price >= 0 && isfinite(price);
}

static enum tide_err read_machine(json_t *item, struct capacity_machine *out,
                                  struct tide_diag *diag)
{
    const char *name = "";
    double memory = 0, disk = 0;
    json_error_t error;

    if (json_unpack_ex(item, &error, JSON_STRICT, "{s:s, s:F, s:F, s?F, s:F}", "name", &name,
                       "cores", &out->cores, "memory_gib", &memory, "disk_gib", &disk, "month",
                       &out->price) != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a machine: %s", error.text);
    if (!(out->cores > 0) || !(memory > 0) || !(disk >= 0) || !is_price(out->price) ||
        !isfinite(out->cores + memory + disk))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "machine \"%.60s\": cores and memory_gib must be positive numbers, "
                             "disk_gib and month must not be negative",
                             name);
    (void)snprintf(out->name, sizeof(out->name), "%s", name);
    out->memory_bytes = memory * GIB;
    out->disk_bytes = disk * GIB;
    return TIDE_OK;
}

enum tide_err tide__prices_read(const json_t *file, struct prices *out, struct tide_diag *diag)
{
    const char *currency = "";
    json_t *machines = NULL, *item;
    json_error_t error;
    size_t i;

    *out = (struct prices){.machine_count = 0};
    if (json_unpack_ex((json_t *)(uintptr_t)file, &error, JSON_STRICT,
                       "{s:s, s:o, s?F, s?F, s?F, s?F, s?F}", "currency", &currency, "machines",
                       &machines, "disk_gib_month", &out->disk_gib, "network_gib",
                       &out->network_gib, "s3_gib_month", &out->s3_gib, "s3_1000_writes",
                       &out->s3_writes, "s3_1000_reads", &out->s3_reads) != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s", error.text);
    if (json_array_size(machines) == 0 || json_array_size(machines) > MACHINES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "\"machines\" must have 1 to %d items",
                             MACHINES_MAX);
    if (!is_price(out->disk_gib) || !is_price(out->network_gib))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "disk_gib_month and network_gib must not be negative");
    if (!is_price(out->s3_gib) || !is_price(out->s3_writes) || !is_price(out->s3_reads))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the prices of S3 must not be negative");
    (void)snprintf(out->currency, sizeof(out->currency), "%s", currency);
    json_array_foreach(machines, i, item)
    {
        const enum tide_err err = read_machine(item, &out->machines[i], diag);

        if (err != TIDE_OK)
            return err;
        out->machine_count++;
    }
    return TIDE_OK;
}

struct money tide__prices_of(const struct prices *prices, const struct capacity_machine *machine,
                             const struct capacity_plan *plan)
{
    struct money money = {.machines = plan->nodes * machine->price};

    if (machine->disk_bytes == 0) /* Else the machine's price includes it. */
        money.disks = plan->nodes * plan->disk_bytes / GIB * prices->disk_gib;
    money.network =
        plan->nodes * plan->normal.sent_bytes * CAPACITY_MONTH_S / GIB * prices->network_gib;
    money.s3 = plan->s3.bytes / GIB * prices->s3_gib + plan->s3.writes / 1000 * prices->s3_writes +
               plan->s3.reads / 1000 * prices->s3_reads;
    money.sum = money.machines + money.disks + money.network + money.s3;
    return money;
}
