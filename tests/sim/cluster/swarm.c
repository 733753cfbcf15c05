#include "swarm.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/map.h"

#include <inttypes.h>
#include <stdlib.h>

struct choice {
    struct tide_map_node node; /* Its key is the name. */
    int64_t value;
    bool is_fixed, was_printed;
};

static struct tide_map choices;
static uint64_t swarm_seed;

static struct choice *choice_of(struct tide_slice name)
{
    struct choice *choice = tide_map_get(&choices, name);

    if (choice == NULL)
        choice = tide_map_add(&choices, name, sizeof(*choice));
    TIDE_ASSERT(choice != NULL);
    return choice;
}

bool swarm_fix(const char *assignment)
{
    const char *equals = strchr(assignment, '=');
    struct choice *choice;
    char *end;

    if (equals == NULL)
        return false;
    choice =
        choice_of((struct tide_slice){(const uint8_t *)assignment, (size_t)(equals - assignment)});
    choice->is_fixed = true;
    choice->value = strtoll(equals + 1, &end, 10);
    return end > equals + 1 && *end == '\0';
}

void swarm_begin(uint64_t seed)
{
    swarm_seed = seed;
}

/* Returns a number below count. */
static int64_t draw(const char *name, int64_t count)
{
    return (int64_t)(tide_hash64(tide_slice_str(name), swarm_seed) % (uint64_t)count);
}

/* Returns the drawn value, unless another one was fixed. */
static int64_t choose(const char *name, int64_t drawn)
{
    struct choice *choice = choice_of(tide_slice_str(name));

    if (!choice->is_fixed)
        choice->value = drawn;
    if (!choice->was_printed)
        sim_log("swarm: %s=%" PRId64, name, choice->value);
    choice->was_printed = true;
    return choice->value;
}

bool swarm_is_on(const char *name, int percent)
{
    return choose(name, draw(name, 100) < percent) != 0;
}

int64_t swarm_between(const char *name, int64_t min, int64_t max)
{
    TIDE_ASSERT(min <= max);
    return choose(name, min + draw(name, max - min + 1));
}
