/* Runs each seed in a process of its own. */
#include "os/os.h"
#include "scenarios.h"

#include <getopt.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

/* Ends a thread that loops without taking a lock. */
#define CPU_SECONDS_MAX 600

static const char usage[] =
    "Usage: sim_cluster [--first SEED] [--seeds COUNT] [--scenario NAME] [--verbose]\n";

static const struct scenario *scenario_of(long seed)
{
    const struct scenario *scenario;
    long total = 0;

    for (scenario = scenarios; scenario->name != NULL; scenario++)
        total += scenario->weight;
    seed = seed * 17 % total; /* A few consecutive seeds have most scenarios. */
    for (scenario = scenarios; seed >= scenario->weight; scenario++)
        seed -= scenario->weight;
    return scenario;
}

static void flush_and_raise(int number)
{
    if (number != SIGABRT)
        sim_log("FAILED: %s", strsignal(number));
    fflush(stdout);
    signal(number, SIG_DFL);
    raise(number);
}

/* Returns only if the seed passes. */
static void run(long seed, const struct scenario *scenario)
{
    stderr = stdout; /* Keeps the order of lines. */
    signal(SIGABRT, flush_and_raise);
    signal(SIGSEGV, flush_and_raise);
    signal(SIGBUS, flush_and_raise);
    signal(SIGXCPU, flush_and_raise);
    setrlimit(RLIMIT_CPU, &(struct rlimit){CPU_SECONDS_MAX, CPU_SECONDS_MAX + 1});
    sim_log("passed, hash %016" PRIx64, sim_run((uint64_t)seed, scenario->run));
    fflush(stdout);
}

/* Prints the last line of the run, and returns whether it has passed. */
static bool run_in_child(long seed, const struct scenario *scenario)
{
    FILE *output = tmpfile();
    char line[2048] = "no output\n";
    int status = -1;
    const pid_t child = output == NULL ? -1 : fork();

    if (child < 0) {
        perror("sim_cluster");
        _exit(2);
    }
    if (child == 0) {
        dup2(fileno(output), STDOUT_FILENO);
        run(seed, scenario);
        _exit(0);
    }
    waitpid(child, &status, 0);
    rewind(output);
    while (fgets(line, sizeof(line), output) != NULL)
        continue;
    fclose(output);
    printf("seed %-5ld %-20s %s", seed, scenario->name, line);
    fflush(stdout);
    return status == 0;
}

int main(int argc, char **argv)
{
    static const struct option options[] = {{"first", required_argument, NULL, 'f'},
                                            {"seeds", required_argument, NULL, 'n'},
                                            {"scenario", required_argument, NULL, 's'},
                                            {"verbose", no_argument, NULL, 'v'},
                                            {0}};
    const struct scenario *named = NULL;
    long first = 1, count = 1, failures = 0;
    bool is_verbose = false, is_valid = true;

    for (int option; (option = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        if (option == 'f')
            first = atol(optarg);
        else if (option == 'n')
            count = atol(optarg);
        else if (option == 'v')
            is_verbose = true;
        else if (option == 's')
            for (named = scenarios; named->name != NULL && strcmp(named->name, optarg) != 0;)
                named++;
        else
            is_valid = false;
    }
    if (!is_valid || optind < argc || first < 1 || count < 1 || (is_verbose && count > 1) ||
        (named != NULL && named->name == NULL)) {
        fputs(usage, stderr);
        return 2;
    }
    for (long seed = first; seed < first + count; seed++) {
        const struct scenario *scenario = named != NULL ? named : scenario_of(seed);

        if (is_verbose) /* In this process, for a debugger. */
            run(seed, scenario);
        else
            failures += !run_in_child(seed, scenario);
    }
    printf("%ld of %ld seeds have failed\n", failures, count);
    fflush(stdout);
    _exit(failures > 0); /* The images have registered destructors of state that is gone. */
}
