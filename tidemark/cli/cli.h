/* The commands in this folder. argv[0] is the command. Each returns the exit
 * code of the process: 0 done; 1 failed; 2 wrong usage; 3 as below. */
#ifndef TIDEMARK_CLI_H
#define TIDEMARK_CLI_H

#include "tide/relabel/tenant_relabel.h"
#include "tide/ruler/ruler.h"

/* tidemark demo: runs a single process with a simulated shop. */
int demo_cli(int argc, char **argv);
/* tidemark check-config: validates a configuration file. */
int check_config_cli(int argc, char **argv);
/* tidemark config-reference: prints all configuration keys. */
int config_reference_cli(int argc, char **argv);
/* tidemark user: adds users and tokens to the web configuration file. */
int user_cli(int argc, char **argv);
/* tidemark cluster: inspects and administers a cluster. Returns 3 if the cluster is unhealthy
 * (status, digest), or if --wait times out. */
int cluster_cli(int argc, char **argv);
/* tidemark block: inspects and verifies block files. */
int block_cli(int argc, char **argv);
/* tidemark store: shows, checks and repairs an object store. Returns 3 if it needs a change that
 * was not made. */
int store_cli(int argc, char **argv);
/* tidemark handover: has a running Tidemark flush and release its object store. */
int handover_cli(int argc, char **argv);
/* tidemark lost-blocks: lists and forgets lost blocks. Returns 3 if it lists some. */
int lost_blocks_cli(int argc, char **argv);
/* tidemark unreferenced-blocks: lists and removes blocks that no shard lists. Returns 3 if it lists
 * some. */
int unreferenced_blocks_cli(int argc, char **argv);
/* tidemark undelete: makes marked blocks live again. Returns 3 if some do not come back. */
int undelete_cli(int argc, char **argv);
/* tidemark purge: has marked blocks deleted without the delay. */
int purge_cli(int argc, char **argv);
/* tidemark export: exports samples as Prometheus blocks. */
int export_cli(int argc, char **argv);
/* tidemark import: imports Prometheus blocks. Returns 3 if some samples were
 * refused. */
int import_cli(int argc, char **argv);
/* tidemark query: prints the result of a PromQL query. */
int query_cli(int argc, char **argv);
/* tidemark traces: searches traces, or prints one. */
int traces_cli(int argc, char **argv);
/* tidemark logs: prints and follows the result of a LogQL query. */
int logs_cli(int argc, char **argv);
/* tidemark smoke-test: writes a sample and reads it back. */
int smoke_test_cli(int argc, char **argv);
/* tidemark backup: copies the data of a Tidemark into a repository. Returns 3 if blocks are
 * damaged, and left out. */
int backup_cli(int argc, char **argv);
/* tidemark restore: restores a backup into a running Tidemark. */
int restore_cli(int argc, char **argv);
/* tidemark test-rules: runs unit tests of rules. Returns 1 also if a test fails. */
int test_rules_cli(int argc, char **argv);
/* tidemark backfill-rules: backfills recording rules. Returns 3 if evaluations failed, or
 * results were refused. */
int backfill_rules_cli(int argc, char **argv);
/* tidemark slo: prints the rules that are generated from a file of objectives. */
int slo_cli(int argc, char **argv);

/* Prints what the relabelling rules make of a series such as x{a="b"}: its new labels, or
 * "dropped". tenant may be NULL. Errors, with diag: TIDE_ERR_INVALID, series is not a label set. */
TIDE_CHECK_RESULT enum tide_err relabel_show(const struct tide_tenant_relabel *tenant_relabel,
                                             const char *series, const char *tenant,
                                             struct tide_diag *diag);
/* Checks the rules with the data of a running Tidemark or Prometheus, and prints what is wrong.
 * Errors with diag: those of tide_ruler_lint(); TIDE_ERR_UNAVAILABLE, it does not respond. */
TIDE_CHECK_RESULT enum tide_err lint_rules(const struct tide_ruler_settings *settings,
                                           const char *url, uint64_t *faults,
                                           struct tide_diag *diag);

#endif
