/* An image is a copy of the whole program with global variables of its own. link.sh makes them. */
#ifndef SIM_IMAGE_H
#define SIM_IMAGE_H

#include "proxy_private.h"

struct sim_image {
    int (*main)(int argc, char **argv);
    typeof(tide__rpc_proxy_open) *proxy_open;
    struct tide_knobs *knobs;
    const char *code, *code_end;
    char *data, *data_end;
    void (**constructors)(void), (**constructors_end)(void);
};

/* An image calls this before each step of a Raft group. It blocks while the thread is stuck. */
void sim_before_raft_step(void);

#endif
