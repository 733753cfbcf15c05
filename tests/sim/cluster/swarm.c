#include "swarm.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/map.h"

#include <inttypes.h>
#include <stdlib.h>

#define PICKED_PERCENT 65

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

static uint64_t bits_of(const char *name)
{
    return tide_hash64(tide_slice_str(name), swarm_seed);
}

/* Returns a number below count. */
static int64_t draw(const char *name, int64_t count)
{
    return (int64_t)(bits_of(name) % (uint64_t)count);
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

size_t swarm_pick(size_t count, const char *(*name_of)(size_t index))
{
    size_t picked = (size_t)sim_between(0, (int64_t)count - 1);
    int64_t candidates = 0;

    /* Reservoir sampling: the n-th candidate replaces the choice with a probability of 1/n. */
    for (size_t i = 0; i < count; i++)
        if (swarm_is_on(name_of(i), PICKED_PERCENT) && sim_one_in(++candidates))
            picked = i;
    return picked;
}

int64_t swarm_between(const char *name, int64_t min, int64_t max)
{
    TIDE_ASSERT(min <= max);
    return choose(name, min + draw(name, max - min + 1));
}

int64_t swarm_magnitude(const char *name, int64_t min, int64_t max, int percent, int64_t usual)
{
    /* The three decisions take separate bits. */
    const uint64_t bits = bits_of(name);
    const uint64_t chance = bits & 0xffff, scale = bits >> 16 & 0xffff, offset = bits >> 32;
    uint64_t span = (uint64_t)(max - min);

    TIDE_ASSERT(min < max);
    if (chance % 100 >= (uint64_t)percent)
        return choose(name, usual);
    /* Halves the range a random number of times, but not to less than min, or to nothing. */
    span >>= scale % (uint64_t)(64 - __builtin_clzll(span / (uint64_t)(min > 0 ? min : 1) | 1));
    return choose(name, min + (int64_t)(offset % (span + 1)));
}
