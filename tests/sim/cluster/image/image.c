/* Describes an image to the simulated operating system. */
#include "image.h"

#include "tide/base/knobs.h"

#include <raft.h>

int main(int argc, char **argv);
extern const char image_code[], image_code_end[];
extern char image_data[], image_data_end[];
extern void (*image_constructors[])(void), (*image_constructors_end[])(void);

static const struct sim_image image = {.main = main,
                                       .proxy_open = tide__rpc_proxy_open,
                                       .knobs = &tide_knobs,
                                       .code = image_code,
                                       .code_end = image_code_end,
                                       .data = image_data,
                                       .data_end = image_data_end,
                                       .constructors = image_constructors,
                                       .constructors_end = image_constructors_end};
/* The linker collects these pointers in an array. */
static const struct sim_image *const entry __attribute__((section("sim_images"), used)) = &image;

int __real_raft_step(void *raft, struct raft_event *event, struct raft_update *update);
int __wrap_raft_step(void *raft, struct raft_event *event, struct raft_update *update);

int __wrap_raft_step(void *raft, struct raft_event *event, struct raft_update *update)
{
    sim_before_raft_step();
    return __real_raft_step(raft, event, update);
}
