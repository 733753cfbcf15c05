#include "cluster.h"

#include <stdalign.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The scripts need much less than these limits. */
#define SERVERS_MAX 5
#define ENTRIES_MAX 32
#define PACKETS_MAX 512
#define HEAP_BYTES (1 << 20)
/* A leader without followers steps down after at most 20 heartbeats. */
#define TIMEOUTS_MAX 30
/* This is enough to find a follower's last entry, to send it the rest, and to commit that. */
#define HEARTBEATS 3

struct server {
    struct raft raft;
    bool is_connected;
    bool is_leader;
    struct raft_entry log[ENTRIES_MAX]; /* By index. A snapshot removes nothing from it. */
    raft_index applied_index;
    raft_index snapshot_index;
};

struct packet {
    raft_id from;
    raft_id to;
    bool is_lost;
    struct raft_message message;
    struct raft_entry entries[ENTRIES_MAX];
};

static const char *const addresses[SERVERS_MAX + 1] = {"", "1", "2", "3", "4", "5"};
static struct server servers[SERVERS_MAX + 1];
static raft_time now_ms;
static struct raft_entry first_entry;

/* The network is a queue. The packets from next_packet on are on their way. */
static struct packet packets[PACKETS_MAX];
static unsigned packet_count;
static unsigned next_packet;

static struct raft_entry committed[ENTRIES_MAX]; /* The first entry committed at each index. */
static bool has_diverged;

void cluster_require(bool holds, const char *condition, const char *file, int line)
{
    if (holds)
        return;
    printf("%s:%d: the script cannot continue without %s\n", file, line, condition);
    exit(2);
}

/* ---- Memory ----
 * Versions of libraft differ in who frees what. This heap never frees anything, so the scripts run
 * with all of them, and entries can share their data. Each block begins with its size. */

static void *heap_malloc(void *data, size_t size)
{
    static alignas(max_align_t) char heap[HEAP_BYTES];
    static size_t used;
    const size_t unit = alignof(max_align_t);
    char *block = heap + used + unit;

    (void)data;
    used += unit + (size + unit - 1) / unit * unit;
    REQUIRE(used <= HEAP_BYTES);
    memcpy(block - sizeof(size), &size, sizeof(size));
    return block;
}

static void *heap_calloc(void *data, size_t count, size_t size)
{
    return heap_malloc(data, count * size); /* Memory that was never used is zero. */
}

static void *heap_realloc(void *data, void *old, size_t size)
{
    void *block = heap_malloc(data, size);
    size_t old_size;

    if (old != NULL) {
        memcpy(&old_size, (char *)old - sizeof(old_size), sizeof(old_size));
        memcpy(block, old, old_size < size ? old_size : size);
    }
    return block;
}

static void heap_free(void *data, void *block)
{
    (void)data;
    (void)block;
}

/* ---- Entries ---- */

static struct raft_entry configuration_entry(raft_term term, const char *voters,
                                             const char *standbys)
{
    struct raft_entry entry = {.term = term, .type = RAFT_CHANGE};
    struct raft_configuration configuration;

    raft_configuration_init(&configuration);
    for (raft_id id = 1; id <= SERVERS_MAX; id++) {
        if (strstr(voters, addresses[id]) != NULL)
            REQUIRE(raft_configuration_add(&configuration, id, addresses[id], RAFT_VOTER) == 0);
        if (strstr(standbys, addresses[id]) != NULL)
            REQUIRE(raft_configuration_add(&configuration, id, addresses[id], RAFT_STANDBY) == 0);
    }
    REQUIRE(raft_configuration_encode(&configuration, &entry.buf) == 0);
    entry.batch = entry.buf.base;
    return entry;
}

static const char *entry_name(const struct raft_entry *entry)
{
    if (entry->type == RAFT_COMMAND)
        return entry->buf.base;
    return entry->type == RAFT_CHANGE ? "a configuration" : "a barrier";
}

static bool entries_equal(const struct raft_entry *a, const struct raft_entry *b)
{
    return a->term == b->term && a->type == b->type && a->buf.len == b->buf.len &&
           memcmp(a->buf.base, b->buf.base, a->buf.len) == 0;
}

static struct raft_snapshot_metadata snapshot_metadata(const struct server *server)
{
    struct raft_snapshot_metadata metadata = {.index = server->snapshot_index,
                                              .term = server->log[server->snapshot_index].term};
    raft_index index = server->snapshot_index;

    while (server->log[index].type != RAFT_CHANGE)
        index--;
    metadata.configuration_index = index;
    REQUIRE(raft_configuration_decode(&server->log[index].buf, &metadata.configuration) == 0);
    return metadata;
}

/* ---- What libraft expects of its user ---- */

static int step(raft_id id, struct raft_event event);

/* Adds the entries or the snapshot to a message, and puts it on the network. */
static void send_message(raft_id from, const struct raft_message *message)
{
    const struct server *server = &servers[from];
    struct packet *packet;

    if (!server->is_connected || !servers[message->server_id].is_connected)
        return;
    REQUIRE(packet_count < PACKETS_MAX);
    packet = &packets[packet_count++];
    *packet = (struct packet){.from = from, .to = message->server_id, .message = *message};
    packet->message.server_id = from;
    packet->message.server_address = addresses[from];

    if (message->type == RAFT_APPEND_ENTRIES) {
        struct raft_append_entries *append = &packet->message.append_entries;
        void *batch = raft_malloc(1);

        append->entries = packet->entries;
        for (unsigned i = 0; i < append->n_entries; i++) {
            append->entries[i] = server->log[append->prev_log_index + 1 + i];
            append->entries[i].batch = batch;
        }
    } else if (message->type == RAFT_INSTALL_SNAPSHOT) {
        packet->message.install_snapshot.conf = snapshot_metadata(server).configuration;
        packet->message.install_snapshot.data = (struct raft_buffer){raft_malloc(8), 8};
    }
}

/* Applies the next committed entry, and compares it with what other servers have committed. */
static void apply_next(raft_id id)
{
    const raft_index index = ++servers[id].applied_index;
    const struct raft_entry *entry = &servers[id].log[index];

    if (committed[index].term == 0) {
        committed[index] = *entry;
        printf("server %llu commits index %llu: %s of term %llu\n", id, index, entry_name(entry),
               entry->term);
    } else if (!entries_equal(entry, &committed[index])) {
        has_diverged = true;
        printf("server %llu commits index %llu: %s of term %llu, IN PLACE OF %s of term %llu\n", id,
               index, entry_name(entry), entry->term, entry_name(&committed[index]),
               committed[index].term);
    }
    if (entry->type == RAFT_CHANGE) {
        struct raft_event event = {.type = RAFT_CONFIGURATION, .configuration.index = index};

        REQUIRE(raft_configuration_decode(&entry->buf, &event.configuration.conf) == 0);
        REQUIRE(step(id, event) == 0);
    }
}

/* Fills the unused stack with ones. A variable that libraft does not initialize then has the same
 * value in each run. Sanitizers would move the array, or leave gaps around it. */
__attribute__((noinline, no_sanitize("address", "thread"))) static void fill_stack(void)
{
    volatile unsigned char bytes[4096];

    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = 0xff;
}

/* Passes an event to a server, and carries out the update. Returns the result of raft_step(). */
static int step(raft_id id, struct raft_event event)
{
    struct server *server = &servers[id];
    struct raft *raft = &server->raft;
    struct raft_update update;
    int result;

    event.time = now_ms;
    fill_stack();
    result = raft_step(raft, &event, &update);
    if (result != 0) {
        printf("server %llu returns an error: %s\n", id, raft_strerror(result));
        return result;
    }
    if (raft_state(raft) == RAFT_LEADER && !server->is_leader)
        printf("server %llu leads in term %llu\n", id, raft_current_term(raft));
    server->is_leader = raft_state(raft) == RAFT_LEADER;

    REQUIRE((update.flags & RAFT_UPDATE_SNAPSHOT) == 0); /* No script installs a snapshot. */
    if (update.flags & RAFT_UPDATE_ENTRIES) {
        REQUIRE(update.entries.index + update.entries.n <= ENTRIES_MAX);
        for (unsigned i = 0; i < update.entries.n; i++)
            server->log[update.entries.index + i] = update.entries.batch[i];
    }
    /* The messages are valid only until the next step, so they go first. */
    if (update.flags & RAFT_UPDATE_MESSAGES) {
        for (unsigned i = 0; i < update.messages.n; i++)
            send_message(id, &update.messages.batch[i]);
    }
    if (update.flags & RAFT_UPDATE_ENTRIES) {
        struct raft_event persisted = {.type = RAFT_PERSISTED_ENTRIES};

        persisted.persisted_entries.index = update.entries.index + update.entries.n - 1;
        REQUIRE(step(id, persisted) == 0);
    }
    while (server->applied_index < raft_commit_index(raft))
        apply_next(id);
    return 0;
}

/* ---- Servers ---- */

static void start(raft_id id, bool is_empty)
{
    struct server *server = &servers[id];
    struct raft_event event = {.type = RAFT_START, .start.start_index = 1};

    *server = (struct server){.is_connected = true};
    REQUIRE(raft_init(&server->raft, NULL, NULL, id, addresses[id]) == 0);
    raft_seed(&server->raft, (unsigned)id);
    if (!is_empty) {
        server->log[1] = first_entry;
        event.start.term = 1;
        event.start.entries = &server->log[1];
        event.start.n_entries = 1;
    }
    REQUIRE(step(id, event) == 0);
}

void cluster_start(const char *voters, const char *standbys)
{
    static struct raft_heap heap = {
        .malloc = heap_malloc, .calloc = heap_calloc, .realloc = heap_realloc, .free = heap_free};

    setvbuf(stdout, NULL, _IOLBF, 0); /* An assertion of libraft must not swallow the output. */
    raft_heap_set(&heap);
    first_entry = configuration_entry(1, voters, standbys);
    for (raft_id id = 1; id <= SERVERS_MAX; id++) {
        if (strstr(voters, addresses[id]) != NULL || strstr(standbys, addresses[id]) != NULL)
            start(id, false);
    }
}

void cluster_start_empty(raft_id id)
{
    start(id, true);
}

void cluster_restore(raft_id id)
{
    start(id, false);
}

struct raft *cluster_server(raft_id id)
{
    return &servers[id].raft;
}

/* ---- Time and the network ---- */

void cluster_connect(const char *ids)
{
    for (raft_id id = 1; id <= SERVERS_MAX; id++)
        servers[id].is_connected = strstr(ids, addresses[id]) != NULL;
    for (unsigned i = next_packet; i < packet_count; i++) {
        if (!servers[packets[i].from].is_connected || !servers[packets[i].to].is_connected)
            packets[i].is_lost = true;
    }
}

void cluster_timeout(raft_id id)
{
    const raft_time timeout_ms = raft_timeout(cluster_server(id));

    if (now_ms < timeout_ms)
        now_ms = timeout_ms;
    REQUIRE(step(id, (struct raft_event){.type = RAFT_TIMEOUT}) == 0);
}

void cluster_deliver(struct packet *packet)
{
    const struct raft_event event = {.type = RAFT_RECEIVE, .receive.message = &packet->message};

    if (!packet->is_lost)
        REQUIRE(step(packet->to, event) == 0);
}

bool cluster_elect(raft_id id, const char *ids)
{
    /* A follower grants no vote until it has given up on its leader and become a candidate. */
    cluster_connect("");
    for (const char *digit = ids; *digit != '\0'; digit++) {
        const raft_id other = (raft_id)(*digit - '0');

        for (int i = 0; i < TIMEOUTS_MAX && raft_state(cluster_server(other)) != RAFT_CANDIDATE;
             i++)
            cluster_timeout(other);
    }
    cluster_connect(ids);
    for (int i = 0; i < TIMEOUTS_MAX && !servers[id].is_leader; i++) {
        cluster_timeout(id);
        while (next_packet < packet_count && !servers[id].is_leader)
            cluster_deliver(&packets[next_packet++]);
    }
    if (!servers[id].is_leader)
        printf("server %llu is not elected\n", id);
    return servers[id].is_leader;
}

void cluster_replicate(raft_id leader)
{
    for (int i = 0; i < HEARTBEATS; i++) {
        cluster_timeout(leader);
        while (next_packet < packet_count)
            cluster_deliver(&packets[next_packet++]);
    }
}

struct packet *cluster_intercept(raft_id from, raft_id to, enum raft_message_type type)
{
    for (;;) {
        struct packet *packet;

        REQUIRE(next_packet < packet_count);
        packet = &packets[next_packet++];
        if (!packet->is_lost && packet->from == from && packet->to == to &&
            packet->message.type == type)
            return packet;
        cluster_deliver(packet);
    }
}

/* ---- Requests ---- */

int cluster_submit(raft_id leader, const char *command)
{
    struct raft_entry entry = {.term = raft_current_term(cluster_server(leader)),
                               .type = RAFT_COMMAND};

    entry.buf.len = strlen(command) + 1;
    entry.buf.base = memcpy(raft_malloc(entry.buf.len), command, entry.buf.len);
    entry.batch = entry.buf.base;
    return step(leader, (struct raft_event){.type = RAFT_SUBMIT, .submit = {&entry, 1}});
}

int cluster_change(raft_id leader, const char *voters, const char *standbys)
{
    struct raft_entry entry =
        configuration_entry(raft_current_term(cluster_server(leader)), voters, standbys);

    printf("server %llu is asked to change the voters to %s\n", leader, voters);
    return step(leader, (struct raft_event){.type = RAFT_SUBMIT, .submit = {&entry, 1}});
}

void cluster_snapshot(raft_id id)
{
    struct server *server = &servers[id];
    struct raft_event event = {.type = RAFT_SNAPSHOT};

    server->snapshot_index = server->applied_index;
    event.snapshot.metadata = snapshot_metadata(server);
    printf("server %llu takes a snapshot at index %llu\n", id, server->snapshot_index);
    REQUIRE(step(id, event) == 0);
}

/* ---- Results ---- */

bool cluster_diverged(void)
{
    return has_diverged;
}

int cluster_verdict(bool is_reproduced)
{
    puts(is_reproduced ? "reproduced" : "not reproduced");
    return is_reproduced ? 0 : 1;
}
