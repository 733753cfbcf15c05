#include "tide/base/knobs.h"

#define CHECK_ROW(name, type, standard, min, max, unit, reason)                                    \
    static_assert(0 <= (min) && (min) < (max), #name " has no range");                             \
    static_assert(sizeof(unit) > 1 && sizeof(reason) > 1, #name " lacks its unit or reason");
TIDE_KNOB_MAP(CHECK_ROW)

#define DEFAULT(name, type, standard, min, max, unit, reason) .name = (standard),
struct tide_knobs tide_knobs = {TIDE_KNOB_MAP(DEFAULT)};
const struct tide_knobs tide_knobs_default = {TIDE_KNOB_MAP(DEFAULT)};
