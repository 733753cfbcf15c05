#include "cli.h"

#include "tide/ruler/ruler.h"

#include <stdio.h>
#include <string.h>

static const char usage_text[] =
    "Usage: tidemark slo FILE\n"
    "\n"
    "Prints the rules that are generated from a file of service level objectives. The ruler\n"
    "evaluates them if the file is in ruler.slo_files.\n";

int slo_cli(int argc, char **argv)
{
    struct tide_diag diag = {{0}};
    struct tide_buf rules = {0};
    enum tide_err err;

    if (argc == 2 && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0)) {
        fputs(usage_text, stdout);
        return 0;
    }
    if (argc != 2 || argv[1][0] == '-') {
        fputs(usage_text, stderr);
        return 2;
    }
    err = tide_ruler_slo_rules(argv[1], &rules, &diag);
    if (err == TIDE_OK)
        fwrite(rules.ptr, 1, rules.len, stdout);
    else
        fprintf(stderr, "tidemark: %s\n", diag.text[0] == '\0' ? tide_err_text(err) : diag.text);
    tide_buf_deinit(&rules);
    return err == TIDE_OK ? 0 : 1;
}
