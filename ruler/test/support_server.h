/* An HTTP server for tests. It serves one request after the other. */
#ifndef TIDE_RULER_SUPPORT_SERVER_H
#define TIDE_RULER_SUPPORT_SERVER_H

#include <pthread.h>

struct support_server {
    /* Takes a body of up to 8000 bytes. Returns whether the status is 200; else it is 400. */
    bool (*take)(void *context, const char *body);
    void *context;
    unsigned port; /* Set by support_server_start(), on 127.0.0.1. */

    int fd;
    pthread_t thread;
};

/* Aborts if there is no port. */
void support_server_start(struct support_server *server);
void support_server_stop(struct support_server *server);

#endif
