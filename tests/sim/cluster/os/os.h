/* The simulated operating system, as scenarios see it. Everything runs on one real thread, and
 * changes only while the caller sleeps or waits. Times are virtual, in microseconds. */
#ifndef SIM_OS_H
#define SIM_OS_H

#include "tide/base/format.h"
#include "tide/base/slice.h"

#define SIM_MACHINES_MAX 11
#define SIM_MS INT64_C(1000)
#define SIM_SECOND (1000 * SIM_MS)
#define SIM_MINUTE (60 * SIM_SECOND)
#define SIM_HOUR (60 * SIM_MINUTE)
#define SIM_DAY (24 * SIM_HOUR)
#define SIM_NEVER INT64_MAX
/* The format level of a version that does not exist yet. */
#define SIM_FORMAT_NEXT (TIDE_FORMAT_LAST + 1)
/* Clients and commands send this token. It only matters if the installation has users. */
#define SIM_TOKEN "operator-of-the-simulation-0123456789"

enum sim_disk_fault {
    SIM_DISK_HEALTHY,
    SIM_DISK_SLOW,    /* A sync takes one to two seconds. */
    SIM_DISK_STALLED, /* Syncs wait. */
    SIM_DISK_FROZEN,  /* All changes wait. */
    SIM_DISK_FAILING, /* All changes fail with EIO. */
    SIM_DISK_FULL
};

/* What happens to the requests of a machine to the S3 server. */
enum sim_s3_fault {
    SIM_S3_HEALTHY,
    SIM_S3_FLAKY,  /* Each request may meet one of the faults below, or get an error status. */
    SIM_S3_SLOW,   /* A request takes seconds. */
    SIM_S3_DOWN,   /* Connections are refused. */
    SIM_S3_SILENT, /* Requests are carried out, but the responses are lost. */
    SIM_S3_LATE,   /* The client sees an error, and the server gets the request later. */
    SIM_S3_FAULTS
};

/* A machine has a disk and at most one process. */
struct sim_machine {
    char name[16];   /* Its host name. */
    bool is_running; /* It has a process. */
    int exit_status; /* The last process has ended so; 128 + SIGKILL after sim_kill(). */

    /* Scenarios may change these while there is no process. */
    int network;      /* Machines reach only those of their network, and the S3 server. */
    bool is_upgraded; /* The program supports SIM_FORMAT_NEXT. */
    /* With more resident memory, the process is killed. 0: so much that it never is. */
    int64_t memory_bytes;

    /* Scenarios may change these at any time. */
    bool is_paused;
    /* If this returns true for a file that the process has just created, renamed or removed, the
     * machine is paused before its next file operation. May be NULL. */
    bool (*pauses_after)(const char *name, bool is_removal);
    bool is_stuck;    /* The threads of Raft groups block. */
    uint32_t cut_off; /* Bit i: no packets pass between this machine and sim_machines[i]. */
    enum sim_disk_fault disk_fault;
    enum sim_s3_fault s3_fault;
    int64_t upload_delay_us; /* The upload of a block to S3 takes up to this much longer. */
    /* It lists a replica of the buckets, which gets each segment of the WAL archive up to this much
     * later, and so in another order. */
    int64_t replication_delay_us;
    int64_t sync_us;         /* The longest sync of the healthy disk. */
    int64_t latency_us;      /* The longest delay of a packet from here. */
    int64_t link_delay_us;   /* A further delay of each packet to and from other machines. */
    uint32_t nearby;         /* Bit i: that delay spares the packets to and from sim_machines[i]. */
    const char *slow_method; /* NULL, or a part of the names of some methods of RPC. */
    int64_t method_delay_us; /* A further delay of each of their packets to and from here. */
    int64_t wake_delay_us;   /* A thread that is woken waits so long for a processor. */
    int64_t ballast_bytes;   /* The process sees this as resident memory, besides its heap. */
    int64_t clock_offset_us; /* The wall clock is off by so much. */
};
extern struct sim_machine sim_machines[SIM_MACHINES_MAX];

/* ---- The run ---- */

/* Runs scenario as the first thread until it returns. Returns a hash of all context switches,
 * messages, writes and log lines. Call it once in a real process. */
uint64_t sim_run(uint64_t seed, void (*scenario)(void));
/* Starts another thread that belongs to no machine. */
void sim_spawn(void *(*function)(void *), void *argument);
void sim_sleep(int64_t duration_us);
/* Return the time since the start of the run, and the correct Unix time. */
int64_t sim_now(void);
int64_t sim_wall(void);
/* Advances all clocks at once, as if all machines had been suspended. */
void sim_suspend(int64_t duration_us);
/* Returns sim_now() without these suspensions. */
int64_t sim_running_time(void);
/* Makes computation take so many times as long as on a real processor. It begins as 0. */
void sim_set_processor_slowness(int64_t factor);
/* Returns a random number from min to max, inclusive. */
int64_t sim_between(int64_t min, int64_t max);
bool sim_one_in(int64_t count);
/* Prints a line with the time to standard output. */
void sim_log(const char *format, ...) TIDE_PRINTF(1, 2);
/* Gives each line that a process logs to one observer, which must not wait. */
void sim_observe_log(void (*observer)(int network, struct tide_slice line));
/* Prints why the run has failed, and aborts. */
[[noreturn]] void sim_fail(const char *format, ...) TIDE_PRINTF(1, 2);

/* ---- Observations ---- */

/* Between these two calls, a thread of a process checks the program and does not belong to it. It
 * takes no time, is not preempted, and has a disk of its own that knows no faults. */
void sim_begin_observation(void);
void sim_end_observation(void);
/* Returns the machine of the running thread, which belongs to a process. */
const struct sim_machine *sim_running_machine(void);

/* ---- Stalls ---- */

/* Stops some kinds of threads, chosen at random, until the next function is called. Bit i of
 * `machines` stands for sim_machines[i]. */
void sim_begin_stall(uint32_t machines);
void sim_end_stall(void);

/* ---- Machines ---- */

/* Gives the processes that start from now on other knobs than those of a release. Borrows them. */
struct tide_knobs;
void sim_set_knobs(const struct tide_knobs *knobs);
/* Starts the program. The arguments are separated by spaces, and are copied. */
void sim_exec(struct sim_machine *machine, const char *arguments);
/* Send SIGTERM and SIGKILL, if there is a process. */
void sim_terminate(struct sim_machine *machine);
void sim_kill(struct sim_machine *machine);
/* Ends the process without telling its peers. The disk loses a part of what was not synced. */
void sim_power_off(struct sim_machine *machine);
/* Empties the disk of a machine without a process. */
void sim_disk_replace(struct sim_machine *machine);
/* Stores a durable file in the root directory of a machine without a process, unless it exists. */
void sim_disk_provide(struct sim_machine *machine, const char *name, const char *text);
/* Returns a copy of a disk with all that was written to it, as a snapshot of a volume has it. */
struct disk *sim_disk_snapshot(const struct sim_machine *machine);
/* Gives a machine without a process a copy of a snapshot as its disk. */
void sim_disk_restore(struct sim_machine *machine, const struct disk *snapshot);
/* A byte that a disk has changed. */
struct sim_corruption {
    uint64_t inode; /* 0: there was no file to corrupt. */
    size_t offset;
    uint8_t right, wrong;
};
/* Changes a durable byte of a random file whose path contains a text. The mappings of the file
 * keep the right one, as if they were in the page cache. */
struct sim_corruption sim_disk_corrupt(struct sim_machine *machine, const char *path_part);
/* Puts the right byte back, unless the file is gone or that byte was overwritten. */
void sim_disk_repair(struct sim_machine *machine, struct sim_corruption corruption);
/* Returns just after the process has created, renamed or removed a file, or at the deadline. */
void sim_await_directory_change(struct sim_machine *machine, int64_t deadline_us);
/* Breaks about half of the streams and calls of a machine. */
void sim_reset_connections(struct sim_machine *machine);

enum sim_resource {
    SIM_HEAP_BYTES, /* Without what is in the spill file. */
    SIM_THREADS,
    SIM_DESCRIPTORS,
    SIM_STREAMS,
    SIM_DISK_BYTES, /* Both include deleted files that are open. */
    SIM_INODES,
    SIM_RESOURCES
};
int64_t sim_usage(const struct sim_machine *machine, enum sim_resource resource);

/* Connects to the HTTP port, sends request, and appends what arrives to response. Returns whether
 * the server has closed the connection in time. Partitions do not affect it. */
bool sim_exchange(struct sim_machine *machine, struct tide_slice request, int64_t timeout_us,
                  struct tide_buf *response);

/* ---- HTTP servers outside of the machines ---- */

struct sim_service_request {
    const struct sim_machine *sender;
    const char *method, *path;
    struct tide_slice body;
};
struct sim_service {
    const char *host;
    const char *content_type; /* Its responses have this type. */
    /* Appends the body of the response, and returns its status, or 0 if the connection fails. It
     * runs in a thread of the sender, and does not wait. */
    int (*respond)(const struct sim_service_request *request, struct tide_buf *response);
};
/* Passes the requests that processes send to a host to a service, which is borrowed. */
void sim_serve(const struct sim_service *service);

/* ---- The S3 server. Every bucket exists. A key is BUCKET/NAME. ---- */

#define SIM_S3_ENDPOINT "http://s3"

struct sim_object {
    char *key;
    struct tide_buf bytes;
    int64_t modified_us; /* Unix time. */
    int network;         /* That of the machine that has written it. */
};
/* Returns NULL if there is no such object. The result is valid until other threads run. */
const struct sim_object *sim_s3_find(const char *key);
/* Returns the Unix time of the newest object whose key has this prefix, or 0. */
int64_t sim_s3_last_write_us(const char *prefix);

/* Removes a random segment of the WAL archive that is not the last of its period, or changes one of
 * its bytes. Returns false if there is none. The observer does not see that. */
bool sim_s3_spoil_segment(const char *bucket, bool removes);

/* Sees each change of the server. The functions do not wait. */
struct sim_s3_observer {
    /* Is called after a write. `previous` is the content that it has replaced, or NULL. */
    void (*written)(const struct sim_object *object, const struct tide_buf *previous);
    /* Is called before a machine of this network deletes an object. */
    void (*deleting)(const struct sim_object *object, int network);
};
void sim_s3_observe(const struct sim_s3_observer *observer);
/* Makes the server call a function for each range of bytes that it sends. NULL ends that. */
void sim_s3_observe_reads(void (*reading)(const char *key, const char *range));
/* Waits until the server has got all requests that SIM_S3_LATE has delayed. */
void sim_s3_await_late_requests(void);

#endif
