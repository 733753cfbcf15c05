#ifndef SIM_SCENARIOS_H
#define SIM_SCENARIOS_H

struct scenario {
    const char *name;
    void (*run)(void);
    int weight; /* Its share of the seeds if no scenario is named. */
    /* Its subject is the memory, growth or timing of a release, so its knobs keep their defaults.
     */
    bool has_real_sizes;
    /* Its checks hold only if the processors keep up with its load, so they are less slow. */
    bool needs_throughput;
};

/* Ends with a row of zeros. */
extern const struct scenario scenarios[];

/* Checks the data of all clients, the resources, and that the replicas are equal. */
void scenario_check_all(void);

#endif
