#include "disk_private.h"

/* A sector is written completely or not at all. */
#define SECTOR_BYTES 512u

/* The undo record of a change of a directory. */
struct change {
    struct tide_list_node node;
    struct inode *directory, *previous;
    bool is_continuation;
    char name[];
};

static struct disk disks[SIM_MACHINES_MAX], observation_disk;

static struct disk *with_root(struct disk *disk)
{
    if (disk->root == NULL) {
        disk->root = inode_new(disk, true);
        disk->root->links = 1;
    }
    return disk;
}

struct disk *disk_of(const struct sim_machine *machine)
{
    return with_root(&disks[machine - sim_machines]);
}

struct disk *disk_of_running_thread(void)
{
    return os_is_observing() ? with_root(&observation_disk) : disk_of(os_process->machine);
}

void os_observation_disk_sync(void)
{
    inode_sync(with_root(&observation_disk)->root);
}

int64_t disk_usage(const struct disk *disk, enum sim_resource resource)
{
    size_t count = 0, bytes = 0;

    EACH (inode, inode, disk->inodes) {
        if (inode->links + inode->opens == 0)
            continue;
        count++;
        if (inode->data.len > inode->hole_bytes)
            bytes += inode->data.len - inode->hole_bytes;
    }
    return (int64_t)(resource == SIM_INODES ? count : bytes);
}

/* ---- Files ---- */

struct inode *inode_new(struct disk *disk, bool is_directory)
{
    struct inode *inode = os_new(sizeof(*inode));

    inode->disk = disk;
    inode->number = ++disk->last_number;
    inode->is_directory = is_directory;
    tide_list_push_back(&disk->inodes, &inode->node);
    return inode;
}

static void inode_free(struct inode *inode)
{
    EACH (entry, entry, inode->entries)
        free(entry);
    tide_list_remove(&inode->disk->inodes, &inode->node);
    tide_buf_deinit(&inode->data);
    tide_buf_deinit(&inode->durable);
    free(inode);
}

void inode_free_if_unused(struct inode *inode)
{
    if (inode->links + inode->opens + inode->journaled == 0)
        inode_free(inode);
}

static void resize(struct tide_buf *buf, size_t size)
{
    if (size > buf->len) {
        uint8_t *added = tide_buf_reserve(buf, size - buf->len);

        TIDE_ASSERT(added != NULL);
        memset(added, 0, size - buf->len);
    }
    buf->len = size;
}

void inode_resize(struct inode *inode, size_t size)
{
    resize(&inode->data, size);
    if (inode->clean_bytes > size)
        inode->clean_bytes = size;
}

void inode_write(struct inode *inode, size_t offset, const void *bytes, size_t len)
{
    if (len == 0)
        return;
    if (offset + len > inode->data.len)
        resize(&inode->data, offset + len);
    memcpy(inode->data.ptr + offset, bytes, len);
    if (inode->clean_bytes > offset)
        inode->clean_bytes = offset;
}

/* Leaves a size between the old and the new one, and old or new content in each sector. */
static void tear(struct inode *inode)
{
    const size_t old_size = inode->durable.len, new_size = inode->data.len;
    const bool loses_sectors = sim_one_in(2);
    size_t size = sim_one_in(2) ? old_size : new_size;

    if (new_size > old_size && sim_one_in(3))
        size = (size_t)sim_between((int64_t)old_size, (int64_t)new_size);
    resize(&inode->durable, size);
    inode_resize(inode, size);
    for (size_t at = inode->clean_bytes / SECTOR_BYTES * SECTOR_BYTES; at < size;
         at += SECTOR_BYTES)
        if (size > new_size || (loses_sectors && sim_one_in(2)))
            memcpy(inode->data.ptr + at, inode->durable.ptr + at,
                   size - at < SECTOR_BYTES ? size - at : SECTOR_BYTES);
    inode_sync(inode);
}

/* ---- Directories ---- */

static struct entry *find(const struct inode *directory, const char *name)
{
    EACH (entry, entry, directory->entries)
        if (strcmp(entry->name, name) == 0)
            return entry;
    return NULL;
}

struct inode *directory_get(const struct inode *directory, const char *name)
{
    const struct entry *entry = find(directory, name);

    return entry == NULL ? NULL : entry->inode;
}

static void set_entry(struct inode *directory, const char *name, struct inode *inode)
{
    struct entry *old = find(directory, name);

    if (inode != NULL) {
        struct entry *entry = os_new(sizeof(*entry) + strlen(name) + 1);

        memcpy(entry->name, name, strlen(name) + 1);
        entry->inode = inode;
        inode->links++;
        /* A listing has no order. */
        tide_list_insert(&directory->entries, &entry->node,
                         sim_one_in(2) ? directory->entries.first : NULL);
    }
    if (old != NULL) {
        tide_list_remove(&directory->entries, &old->node);
        old->inode->links--;
        inode_free_if_unused(old->inode);
        free(old);
    }
}

void directory_set(struct inode *directory, const char *name, struct inode *inode,
                   bool is_continuation)
{
    struct change *change = os_new(sizeof(*change) + strlen(name) + 1);
    struct sim_machine *machine =
        os_process == NULL || os_is_observing() ? NULL : os_process->machine;

    if (machine != NULL && machine->pauses_after != NULL && !machine->is_paused)
        machine->is_paused = machine->pauses_after(name, inode == NULL);
    memcpy(change->name, name, strlen(name) + 1);
    change->directory = directory;
    change->previous = directory_get(directory, name);
    change->is_continuation = is_continuation;
    directory->journaled++;
    if (change->previous != NULL)
        change->previous->journaled++;
    tide_list_push_back(&directory->disk->journal, &change->node);
    set_entry(directory, name, inode);
    os_wake_all(&directory->disk->watchers);
}

void sim_await_directory_change(struct sim_machine *machine, int64_t deadline_us)
{
    os_wait(&disk_of(machine)->watchers, deadline_us);
}

/* ---- Durability ---- */

static void change_free(struct change *change)
{
    tide_list_remove(&change->directory->disk->journal, &change->node);
    if (change->previous != NULL) {
        change->previous->journaled--;
        inode_free_if_unused(change->previous);
    }
    change->directory->journaled--;
    inode_free_if_unused(change->directory);
    free(change);
}

void inode_sync(struct inode *inode)
{
    if (inode->is_directory) {
        EACH (change, change, inode->disk->journal) {
            if (inode->journaled == 0 && !change->is_continuation)
                break;
            change_free(change);
        }
        return;
    }
    inode->durable.len = inode->clean_bytes;
    tide_buf_add(&inode->durable, inode->data.ptr + inode->clean_bytes,
                 inode->data.len - inode->clean_bytes);
    inode->clean_bytes = inode->data.len;
}

void disk_lose_power(struct disk *disk)
{
    bool undoes = !sim_one_in(4);

    for (struct change *change = (void *)disk->journal.last, *earlier; change != NULL;
         change = earlier) {
        earlier = (void *)change->node.prev;
        if (undoes)
            set_entry(change->directory, change->name, change->previous);
        undoes = undoes && (change->is_continuation || !sim_one_in(8));
        change_free(change);
    }
    EACH (inode, inode, disk->inodes)
        if (!inode->is_directory)
            tear(inode);
}

void sim_disk_replace(struct sim_machine *machine)
{
    struct disk *disk = disk_of(machine);

    TIDE_ASSERT(!machine->is_running);
    EACH (change, change, disk->journal)
        free(change);
    EACH (inode, inode, disk->inodes)
        inode_free(inode);
    *disk = (struct disk){0};
}

/* ---- Snapshots ---- */

/* Returns the copy of an inode, and makes it at the first call. Hard links share one copy. */
static struct inode *copy_inode(const struct inode *from, struct disk *to)
{
    struct inode *copy;

    EACH (inode, made, to->inodes)
        if (made->number == from->number)
            return made;
    copy = inode_new(to, from->is_directory);
    copy->number = from->number;
    copy->modified_us = from->modified_us;
    copy->hole_bytes = from->hole_bytes;
    inode_write(copy, 0, from->data.ptr, from->data.len);
    inode_sync(copy);
    EACH (entry, entry, from->entries)
        set_entry(copy, entry->name, copy_inode(entry->inode, to));
    return copy;
}

static void copy_disk(const struct disk *from, struct disk *to)
{
    TIDE_ASSERT(to->root == NULL);
    to->root = copy_inode(from->root, to);
    to->root->links = 1;
    to->last_number = from->last_number;
}

struct disk *sim_disk_snapshot(const struct sim_machine *machine)
{
    struct disk *snapshot = os_new(sizeof(*snapshot));

    copy_disk(disk_of(machine), snapshot);
    return snapshot;
}

void sim_disk_restore(struct sim_machine *machine, const struct disk *snapshot)
{
    sim_disk_replace(machine);
    copy_disk(snapshot, &disks[machine - sim_machines]);
}
