#ifndef SIM_SCENARIOS_H
#define SIM_SCENARIOS_H

struct scenario {
    const char *name;
    void (*run)(void);
    int weight; /* Its share of the seeds if no scenario is named. */
};

/* Ends with a row of zeros. */
extern const struct scenario scenarios[];

/* Checks the data of all clients, the resources, and that the replicas are equal. */
void scenario_check_all(void);

#endif
