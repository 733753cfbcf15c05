/* Says which version this program is. The simulation replaces these functions, which it could not
 * do for callers in the same file. */
#include "tide/base/format.h"

#include <stdlib.h>
#include <string.h>

/* Environment variable for tests/cluster/test_rolling.py. If it has this value, the program writes
 * data that no release can read: messages with an unknown field and, from level TIDE_FORMAT_LAST +
 * 1 on, new kinds of pushes and of log entries. */
bool tide_format_simulates_next_version(void)
{
    const char *value = getenv("TIDEMARK_TEST_NEXT_FORMAT");

    return value != NULL && strcmp(value, "no release can read this data") == 0;
}

uint32_t tide_format_supported(void)
{
    return TIDE_FORMAT_LAST + tide_format_simulates_next_version();
}

const char *tide_format_program_version(void)
{
    return tide_format_simulates_next_version() ? TIDE_VERSION "+next" : TIDE_VERSION;
}
