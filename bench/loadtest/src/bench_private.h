/* The parts of `tidemark bench` that have a command line of their own. Each returns the exit code
 * of the process. argv[0] is "load", "logs" or "traces". */
#ifndef TIDE_LOADTEST_BENCH_PRIVATE_H
#define TIDE_LOADTEST_BENCH_PRIVATE_H

/* Sends a fixed number of samples. */
int tide__bench_load(int argc, char **argv);
/* Writes a history of logs, and measures queries over it. */
int tide__bench_logs(int argc, char **argv);
/* Does the same with traces. */
int tide__bench_traces(int argc, char **argv);

#endif
