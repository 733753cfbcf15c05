#include "cli.h"
#include "tide/command/options.h"

#include "tide/ruler/ruler.h"

#include <stdio.h>

static const char usage[] =
    "Usage: tidemark slo FILE\n"
    "\n"
    "Prints the rules that are generated from a file of service level objectives. The ruler\n"
    "evaluates them if the file is in ruler.slo_files.\n";

int slo_cli(int argc, char **argv)
{
    struct tide_diag diag = {{0}};
    struct tide_buf rules = {0};
    int count = 0;
    enum tide_err err;

    if (tide_options_read(&(struct tide_options){.usage = usage}, argc, argv, &count, &diag) !=
        TIDE_OK)
        return tide_options_failure(argv[0], diag.text);
    if (count != 1)
        return tide_options_failure(argv[0], "expected exactly one file");
    err = tide_ruler_slo_rules(argv[1], &rules, &diag);
    if (err == TIDE_OK)
        fwrite(rules.ptr, 1, rules.len, stdout);
    else
        fprintf(stderr, "tidemark: %s\n", diag.text[0] == '\0' ? tide_err_text(err) : diag.text);
    tide_buf_deinit(&rules);
    return err == TIDE_OK ? 0 : 1;
}
