/* The system calls on file descriptors, and the faults of disks. */
#include "disk_private.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

/* No real descriptor has such a number, so a call that is not simulated fails. */
#define FIRST_FD 100
/* A byte of a file stands for the work of encoding or decoding it. */
#define BYTE_NS 2

struct mapping {
    struct tide_list_node node;
    struct inode *inode; /* NULL: it is anonymous. */
    uint8_t *memory;     /* A copy, which writes to the file update. */
    size_t offset, len;
};

bool disk_admits_change(bool needs_space)
{
    const struct sim_machine *machine = os_process->machine;

    if (os_is_observing())
        return true;
    os_preempt();
    while (machine->disk_fault == SIM_DISK_FROZEN)
        sim_sleep(FAULT_POLL_US);
    if (machine->disk_fault == SIM_DISK_FAILING)
        errno = EIO;
    else if (machine->disk_fault == SIM_DISK_FULL && needs_space)
        errno = ENOSPC;
    else
        return true;
    return false;
}

void inode_touch(struct inode *inode)
{
    inode->modified_us = sim_wall() + os_process->machine->clock_offset_us;
}

/* ---- Descriptors ---- */

int os_descriptor_new(struct descriptor descriptor)
{
    for (int i = 0; i < DESCRIPTORS_MAX; i++) {
        if (os_process->descriptors[i].is_open)
            continue;
        descriptor.is_open = true;
        os_process->descriptors[i] = descriptor;
        os_process->usage[SIM_DESCRIPTORS]++;
        return FIRST_FD + i;
    }
    sim_fail("more than %d file descriptors", DESCRIPTORS_MAX);
}

struct descriptor *os_descriptor(int fd)
{
    if (fd < FIRST_FD || fd >= FIRST_FD + DESCRIPTORS_MAX ||
        !os_process->descriptors[fd - FIRST_FD].is_open)
        sim_fail("the file descriptor %d is not open", fd);
    return &os_process->descriptors[fd - FIRST_FD];
}

static void inode_close(struct inode *inode)
{
    if (inode == NULL)
        return;
    inode->opens--;
    inode_free_if_unused(inode);
}

static void descriptor_close(struct descriptor *descriptor)
{
    inode_close(descriptor->inode);
    os_pipe_close(descriptor->in);
    os_pipe_close(descriptor->out);
    *descriptor = (struct descriptor){0};
}

int sim_close(int fd)
{
    descriptor_close(os_descriptor(fd));
    os_process->usage[SIM_DESCRIPTORS]--;
    return 0;
}
REPLACE(close);
REPLACE_WITH_NOOP(fcntl);
REPLACE_WITH_NOOP(flock);

/* ---- Mappings ---- */

/* Copies the bytes of the file from begin to end, as far as they are mapped. */
static void mapping_update(struct mapping *mapping, size_t begin, size_t end)
{
    if (begin < mapping->offset)
        begin = mapping->offset;
    if (end > mapping->offset + mapping->len)
        end = mapping->offset + mapping->len;
    if (begin < end)
        memcpy(mapping->memory + (begin - mapping->offset), mapping->inode->data.ptr + begin,
               end - begin);
}

static void *sim_mmap(void *address, size_t len, int protection, int flags, int fd, off_t offset)
{
    struct mapping *mapping = os_new(sizeof(*mapping));

    mapping->memory = mmap(address, len, PROT_READ | PROT_WRITE,
                           MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    TIDE_ASSERT(mapping->memory != MAP_FAILED);
    mapping->offset = (size_t)offset;
    mapping->len = len;
    tide_list_push_back(&os_process->mappings, &mapping->node);
    if ((flags & MAP_ANONYMOUS) == 0) {
        TIDE_ASSERT(protection == PROT_READ);
        mapping->inode = os_descriptor(fd)->inode;
        mapping->inode->opens++;
        mapping_update(mapping, 0, mapping->inode->data.len);
    }
    return mapping->memory;
}
REPLACE(mmap);

static void mapping_free(struct process *process, struct mapping *mapping)
{
    tide_list_remove(&process->mappings, &mapping->node);
    munmap(mapping->memory, mapping->len);
    inode_close(mapping->inode);
    free(mapping);
}

static int sim_munmap(void *address, size_t len)
{
    EACH (mapping, mapping, os_process->mappings) {
        if (mapping->memory == address && mapping->len == len) {
            mapping_free(os_process, mapping);
            return 0;
        }
    }
    sim_fail("%p is not mapped", address);
}
REPLACE(munmap);

void os_files_release(struct process *process)
{
    EACH (mapping, mapping, process->mappings)
        mapping_free(process, mapping);
    for (size_t i = 0; i < DESCRIPTORS_MAX; i++)
        descriptor_close(&process->descriptors[i]);
}

/* ---- Reading and writing ---- */

static ssize_t sim_pread(int fd, void *to, size_t len, off_t offset)
{
    const struct tide_buf *data;

    os_preempt();
    data = &os_descriptor(fd)->inode->data;
    if ((size_t)offset >= data->len)
        return 0;
    if (len > data->len - (size_t)offset)
        len = data->len - (size_t)offset;
    os_compute((int64_t)len * BYTE_NS);
    memcpy(to, data->ptr + offset, len);
    return (ssize_t)len;
}
REPLACE(pread);

static ssize_t sim_pwrite(int fd, const void *from, size_t len, off_t offset)
{
    struct inode *inode;

    if (!disk_admits_change((size_t)offset + len > os_descriptor(fd)->inode->data.len))
        return -1;
    inode = os_descriptor(fd)->inode;
    os_compute((int64_t)len * BYTE_NS);
    os_trace(from, len);
    inode_write(inode, (size_t)offset, from, len);
    inode_touch(inode);
    EACH (mapping, mapping, os_process->mappings)
        if (mapping->inode == inode)
            mapping_update(mapping, (size_t)offset, (size_t)offset + len);
    return (ssize_t)len;
}
REPLACE(pwrite);

static ssize_t advance(struct descriptor *descriptor, ssize_t result)
{
    if (result > 0)
        descriptor->offset += (size_t)result;
    return result;
}

static ssize_t sim_read(int fd, void *to, size_t len)
{
    struct descriptor *descriptor = os_descriptor(fd);

    if (descriptor->in != NULL)
        return os_pipe_read(descriptor->in, to, len);
    return advance(descriptor, sim_pread(fd, to, len, (off_t)descriptor->offset));
}
REPLACE(read);

static ssize_t sim_write(int fd, const void *from, size_t len)
{
    struct descriptor *descriptor = os_descriptor(fd);

    if (descriptor->out != NULL)
        return os_pipe_write(descriptor->out, from, len);
    return advance(descriptor, sim_pwrite(fd, from, len, (off_t)descriptor->offset));
}
REPLACE(write);

ssize_t sim_writev(int fd, const struct iovec *parts, int count)
{
    ssize_t total = 0;

    for (int i = 0; i < count; i++) {
        if (sim_write(fd, parts[i].iov_base, parts[i].iov_len) < 0)
            return total > 0 ? total : -1;
        total += (ssize_t)parts[i].iov_len;
    }
    return total;
}
REPLACE(writev);

static off_t sim_lseek(int fd, off_t offset, int whence)
{
    struct descriptor *descriptor = os_descriptor(fd);

    if (whence != SEEK_SET)
        offset += (off_t)(whence == SEEK_END ? descriptor->inode->data.len : descriptor->offset);
    descriptor->offset = (size_t)offset;
    return offset;
}
REPLACE(lseek);

static int sim_ftruncate(int fd, off_t size)
{
    if (!disk_admits_change(false))
        return -1;
    inode_resize(os_descriptor(fd)->inode, (size_t)size);
    return 0;
}
REPLACE(ftruncate);

/* Nothing is reserved. Holes only count for the usage of the disk. */
static int sim_fallocate(int fd, int mode, off_t offset, off_t len)
{
    (void)offset;
    if ((mode & FALLOC_FL_PUNCH_HOLE) != 0)
        os_descriptor(fd)->inode->hole_bytes += (size_t)len;
    return 0;
}
REPLACE(fallocate);
REPLACE_WITH_NOOP(posix_fallocate);

static int sim_fsync(int fd)
{
    const struct sim_machine *machine = os_process->machine;

    sim_sleep(machine->disk_fault == SIM_DISK_SLOW ? sim_between(SIM_SECOND, 2 * SIM_SECOND)
                                                   : sim_between(0, machine->sync_us));
    while (machine->disk_fault == SIM_DISK_STALLED)
        sim_sleep(FAULT_POLL_US);
    if (!disk_admits_change(false))
        return -1;
    inode_sync(os_descriptor(fd)->inode);
    return 0;
}
REPLACE(fsync);

static int sim_fdatasync(int fd)
{
    return sim_fsync(fd);
}
REPLACE(fdatasync);
REPLACE_WITH_NOOP(sync_file_range);
REPLACE_WITH_NOOP(posix_fadvise);
