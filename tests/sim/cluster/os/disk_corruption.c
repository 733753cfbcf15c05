/* Disks change bytes without reporting an error. */
#include "disk_private.h"

#define PATH_BYTES 1024

/* The choice of one file among those that match, each with the same probability. */
struct choice {
    const char *path_part;
    int64_t candidates;
    struct inode *inode;
    char path[PATH_BYTES];
};

static void choose_in(const struct inode *directory, const char *directory_path,
                      struct choice *choice)
{
    EACH (entry, entry, directory->entries) {
        char path[PATH_BYTES];

        snprintf(path, sizeof(path), "%s/%s", directory_path, entry->name);
        if (entry->inode->is_directory) {
            choose_in(entry->inode, path, choice);
        } else if (entry->inode->clean_bytes > 0 && strstr(path, choice->path_part) != NULL &&
                   sim_one_in(++choice->candidates)) {
            choice->inode = entry->inode;
            memcpy(choice->path, path, sizeof(path));
        }
    }
}

static void set_byte(struct inode *inode, size_t offset, uint8_t value)
{
    inode->data.ptr[offset] = value;
    if (offset < inode->clean_bytes)
        inode->durable.ptr[offset] = value;
}

struct sim_corruption sim_disk_corrupt(struct sim_machine *machine, const char *path_part)
{
    struct choice choice = {.path_part = path_part};
    struct sim_corruption corruption = {0};

    choose_in(disk_of(machine)->root, "", &choice);
    if (choice.inode == NULL)
        return corruption;
    corruption.inode = choice.inode->number;
    corruption.offset = (size_t)sim_between(0, (int64_t)choice.inode->clean_bytes - 1);
    corruption.right = choice.inode->data.ptr[corruption.offset];
    /* With one wrong bit, a number is most likely to stay plausible. */
    corruption.wrong = (uint8_t)(corruption.right ^ (sim_one_in(2) ? 1 << sim_between(0, 7)
                                                                   : sim_between(1, UINT8_MAX)));
    set_byte(choice.inode, corruption.offset, corruption.wrong);
    sim_log("%s corrupts byte %zu of %zu in %s", machine->name, corruption.offset,
            choice.inode->data.len, choice.path);
    return corruption;
}

void sim_disk_repair(struct sim_machine *machine, struct sim_corruption corruption)
{
    EACH (inode, inode, disk_of(machine)->inodes)
        if (inode->number == corruption.inode && corruption.offset < inode->data.len &&
            inode->data.ptr[corruption.offset] == corruption.wrong)
            set_byte(inode, corruption.offset, corruption.right);
}
