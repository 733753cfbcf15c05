#ifndef TIDE_BACKUP_ROUTING_PRIVATE_H
#define TIDE_BACKUP_ROUTING_PRIVATE_H

#include "tide/backup/store.h"

/* Appends a backup.Backup with a routing. A listing must not have more than one. */
void tide__backup_routing_write(struct tide_routing routing, struct tide_buf *out);

#endif
