/* Runs each seed in a process of its own. */
#define _DEFAULT_SOURCE /* wait3() */
#include "coverage.h"
#include "knobs.h"
#include "os/os.h"
#include "probes.h"
#include "replicas.h"
#include "scenarios.h"
#include "swarm.h"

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
#define JOBS_MAX 256

static const char usage[] =
    "Usage: sim_cluster [--first SEED] [--seeds COUNT] [--scenario NAME] [--jobs COUNT]\n"
    "                   [--fix CHOICE=NUMBER]... [--fail-fast] [--verbose] [--probes FILE]\n"
    "                   [--coverage FILE]\n"
    "       sim_cluster --report-probes FILE\n";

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
    coverage_begin();
    swarm_begin((uint64_t)seed);
    if (!scenario->has_real_sizes) {
        knobs_draw();
        replicas_begin_checks();
    }
    if (swarm_is_on("computation takes time", 80))
        sim_set_processor_slowness(swarm_magnitude("slowness of processors", 1,
                                                   scenario->needs_throughput ? 16 : 64, 100, 1));
    sim_log("passed, hash %016" PRIx64, sim_run((uint64_t)seed, scenario->run));
    fflush(stdout);
}

/* A seed that runs in another process. */
struct child {
    pid_t pid; /* 0: this place is free. */
    long seed;
    const struct scenario *scenario;
    FILE *output;
};
static struct child children[JOBS_MAX];

static void start_child(long seed, const struct scenario *scenario)
{
    struct child *child = children;

    while (child->pid != 0)
        child++;
    *child = (struct child){.seed = seed, .scenario = scenario, .output = tmpfile()};
    child->pid = child->output == NULL ? -1 : fork();
    if (child->pid < 0) {
        perror("sim_cluster");
        _exit(2);
    }
    if (child->pid == 0) {
        dup2(fileno(child->output), STDOUT_FILENO);
        run(seed, scenario);
        _exit(0);
    }
}

static double seconds_of(struct timeval time)
{
    return (double)time.tv_sec + (double)time.tv_usec / 1e6;
}

/* Waits for the next child that ends, prints its last line, and returns whether it has passed. */
static bool await_child(void)
{
    struct child *child = children;
    char line[2048] = "no output\n";
    int status = -1;
    struct rusage usage_of_child;
    const pid_t pid = wait3(&status, 0, &usage_of_child);

    while (child->pid != pid)
        child++;
    rewind(child->output);
    while (fgets(line, sizeof(line), child->output) != NULL)
        continue;
    fclose(child->output);
    printf("seed %-5ld %-20s %4.1f CPU s %s", child->seed, child->scenario->name,
           seconds_of(usage_of_child.ru_utime) + seconds_of(usage_of_child.ru_stime), line);
    fflush(stdout);
    child->pid = 0;
    return status == 0;
}

struct options {
    const struct scenario *scenario;       /* NULL: each seed has its own. */
    const char *probes_path, *report_path; /* NULL without their options. */
    long first, count, jobs;
    bool is_verbose, fails_fast;
};

static const struct scenario *scenario_for(const struct options *options, long seed)
{
    return options->scenario != NULL ? options->scenario : scenario_of(seed);
}

/* Returns whether all seeds have passed. */
static bool run_all(const struct options *options)
{
    long started = 0, ended = 0, failures = 0;

    do {
        while (started < options->count && started - ended < options->jobs &&
               !(options->fails_fast && failures > 0)) {
            const long seed = options->first + started++;

            start_child(seed, scenario_for(options, seed));
        }
        failures += !await_child();
        ended++;
    } while (ended < started || (ended < options->count && !(options->fails_fast && failures > 0)));
    printf("%ld of %ld seeds have failed\n", failures, ended);
    return failures == 0;
}

/* Returns whether the arguments are valid. */
static bool parse(int argc, char **argv, struct options *out)
{
    static const struct option known[] = {{"first", required_argument, NULL, 'f'},
                                          {"seeds", required_argument, NULL, 'n'},
                                          {"scenario", required_argument, NULL, 's'},
                                          {"jobs", required_argument, NULL, 'j'},
                                          {"fix", required_argument, NULL, 'c'},
                                          {"probes", required_argument, NULL, 'p'},
                                          {"report-probes", required_argument, NULL, 'r'},
                                          {"fail-fast", no_argument, NULL, 'x'},
                                          {"verbose", no_argument, NULL, 'v'},
                                          {"coverage", required_argument, NULL, 'o'},
                                          {0}};

    for (int option; (option = getopt_long(argc, argv, "", known, NULL)) != -1;) {
        if (option == 'f')
            out->first = atol(optarg);
        else if (option == 'n')
            out->count = atol(optarg);
        else if (option == 'j')
            out->jobs = atol(optarg) < JOBS_MAX ? atol(optarg) : JOBS_MAX;
        else if (option == 'p')
            out->probes_path = optarg;
        else if (option == 'r')
            out->report_path = optarg;
        else if (option == 'x')
            out->fails_fast = true;
        else if (option == 'v')
            out->is_verbose = true;
        else if (option == 's')
            for (out->scenario = scenarios;
                 out->scenario->name != NULL && strcmp(out->scenario->name, optarg) != 0;)
                out->scenario++;
        else if (!(option == 'c' && swarm_fix(optarg)) && !(option == 'o' && coverage_open(optarg)))
            return false;
    }
    return optind == argc && out->first >= 1 && out->count >= 1 && out->jobs >= 1 &&
           !(out->is_verbose && out->count > 1) &&
           (out->scenario == NULL || out->scenario->name != NULL);
}

int main(int argc, char **argv)
{
    struct options options = {.first = 1, .count = 1, .jobs = 1};
    bool has_passed = true;

    if (!parse(argc, argv, &options)) {
        fputs(usage, stderr);
        return 2;
    }
    if (options.probes_path != NULL && !probes_record(options.probes_path)) {
        perror(options.probes_path);
        return 2;
    }
    if (options.report_path != NULL)
        has_passed = probes_report(options.report_path);
    else if (options.is_verbose) /* In this process, for a debugger. */
        run(options.first, scenario_for(&options, options.first));
    else
        has_passed = run_all(&options);
    fflush(stdout);
    _exit(!has_passed); /* The images have registered destructors of state that is gone. */
}
