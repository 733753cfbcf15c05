/* A file system in memory that knows what is durable. A sync of a file saves its content, but not
 * its name. Changes of directories become durable in their order, as in a journal: a sync of a
 * directory saves its last change, and all earlier ones. */
#ifndef SIM_DISK_PRIVATE_H
#define SIM_DISK_PRIVATE_H

#include "os_private.h"

struct entry {
    struct tide_list_node node;
    struct inode *inode;
    char name[];
};

struct inode {
    struct tide_list_node node;
    struct disk *disk;
    uint64_t number;
    bool is_directory;
    struct tide_list entries;
    int links, opens, journaled; /* It is freed when all three are 0. */
    int64_t modified_us;         /* Unix time. */
    struct tide_buf data, durable;
    size_t clean_bytes; /* data and durable are equal up to here. */
    size_t hole_bytes;
};

struct disk {
    struct inode *root;
    struct tide_list inodes, journal, watchers;
    uint64_t last_number;
};

struct disk *disk_of(const struct sim_machine *machine);
struct disk *disk_of_running_thread(void);
int64_t disk_usage(const struct disk *disk, enum sim_resource resource);
/* Undoes a random part of what is not durable. No file may be open. */
void disk_lose_power(struct disk *disk);

struct inode *inode_new(struct disk *disk, bool is_directory);
void inode_free_if_unused(struct inode *inode);
void inode_resize(struct inode *inode, size_t size);
void inode_write(struct inode *inode, size_t offset, const void *bytes, size_t len);
void inode_sync(struct inode *inode);

/* Returns NULL if there is no such name. */
struct inode *directory_get(const struct inode *directory, const char *name);
/* Sets a name, or removes it if inode is NULL. is_continuation: the change is atomic with the one
 * before it. */
void directory_set(struct inode *directory, const char *name, struct inode *inode,
                   bool is_continuation);

/* ---- file.c ---- */

/* Applies the fault of the running process's disk to a change. Returns false, with errno set, if
 * the change fails. Other threads may run meanwhile. */
bool disk_admits_change(bool needs_space);
void inode_touch(struct inode *inode);
int sim_close(int fd);

#endif
