/* Blocks on the disks of a cluster's members. Leaders put new blocks into a separate folder, and
 * the test says which members have them. All failures end the test. */
#ifndef SUPPORT_BLOCKS_H
#define SUPPORT_BLOCKS_H

#include "support_cluster.h"

/* Gives each member a folder for blocks. Before the first one is opened. */
void blocks_init(struct cluster *c);
/* After the members have been closed. */
void blocks_deinit(struct cluster *c);

/* Moves all samples in memory into blocks, and gives the new ones to these members. */
void blocks_make(struct cluster *c, const uint32_t *nodes, uint32_t count);
/* Returns how many blocks there are, and how many of them the node has in full. */
uint32_t blocks_all(struct cluster *c);
uint32_t blocks_of(struct cluster *c, uint32_t node);
/* Writes the path of some block of the node, and its name. */
void blocks_some(struct cluster *c, uint32_t node, char path[600], char name[500]);
/* Changes a byte in the middle of a file. */
void blocks_flip(const char *path);

#endif
