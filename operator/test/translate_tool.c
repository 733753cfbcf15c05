/* Reads one case of support_translate.h from each line of its input. Prints a line for each: the
 * configuration, or a JSON string with the reason why the translation or the scraper rejects it.
 * tests/kubernetes/operator_configs.py compares these with the Operator's. */
#include "support_translate.h"

#include "tide/scraper/scraper.h"

#include <stdio.h>

int main(void)
{
    char *line = NULL;
    size_t capacity = 0;

    while (getline(&line, &capacity, stdin) > 0) {
        struct tide_scrape_config *config = NULL;
        struct tide_diag diag = {""};
        struct tide_buf out = {0};
        enum tide__kind kind;
        enum tide_err err = translate_case(tide_slice_str(line), &kind, &out, &diag);

        if (err == TIDE_OK)
            err = tide_scrape_config_parse(tide_buf_view(&out),
                                           (struct tide_scrape_restrictions){0}, &config, &diag);
        if (err != TIDE_OK) {
            struct tide_json json = tide_json(&out);

            tide_buf_reset(&out);
            tide_json_str(&json, diag.text);
        }
        printf("%.*s\n", TIDE_SLICE_ARGS(tide_buf_view(&out)));
        tide_scrape_config_unref(config);
        tide_buf_deinit(&out);
    }
    free(line);
    return 0;
}
