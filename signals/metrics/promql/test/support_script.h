/* Scripts of samples, queries and their expected results.
 *
 *     load 10s                          samples 10 s apart, the first at 0
 *       up{job="a"} 1 0+10x3 _ stale    0+10x3 is 0 10 20 30; 1x2 is 1 1 1; _ is none; _x3 three
 *       up{job="a"}@st -5 -5-10x3         start timestamps of the next line's samples: seconds from
 *                                         each sample, _ is none
 *     at 50s sum(up)                    an instant query; its expected result follows, indented
 *       {} 4
 *     from 0s to 60s by 10s up          a range query
 *       up{job="a"} 1 2 _ 4 5 6 7
 *     clear                             forget all samples
 *
 * Further expectations: `scalar 5`, `string text`, `error text` (part of the message), `warning
 * text`, `info text` (part of one), `ordered` (the series stand in this order). A query without
 * `warning` or `info` must give none. Values agree to a relative 1e-12. */
#ifndef TIDE_PROMQL_SUPPORT_SCRIPT_H
#define TIDE_PROMQL_SUPPORT_SCRIPT_H

#include "support_source.h"

#include "tide/promql/engine.h"

/* Runs a script with each of the engines, timestamps shared and not; fails the test with place and
 * difference. Returns the number of queries that it ran. */
size_t support_script_run(const char *path, struct tide_engine **engines, size_t engine_count);

#endif
