/* What does a request cost the server? Measures the server's CPU time for POST requests of 64 KiB
 * with a 204 response, and the resident memory of idle connections before and after their first
 * request. The clients run in another process. The default is 4 connections, 100,000 requests and
 * 4,000 idle connections. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tide/base/clock.h"
#include "tide/http/server.h"

#define CONNECTIONS 4
#define REQUESTS 25000 /* Requests on each connection. */
#define BODY_BYTES 65536
#define IDLE 4000

static uint16_t port;

static void no_content(void *context, struct tide_http_exchange *x)
{
    struct tide_buf none = {0};

    (void)context;
    tide_http_respond(x, 204, NULL, &none);
}

static int connect_to_server(void)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int fd = socket(AF_INET, SOCK_STREAM, 0);

    if (fd < 0 || connect(fd, (const struct sockaddr *)&address, sizeof(address)) != 0) {
        perror("connect");
        _exit(1);
    }
    return fd;
}

static void ask(int fd, const char *request, size_t len)
{
    char answer[1024];

    while (len > 0) {
        const ssize_t put = send(fd, request, len, 0);

        if (put <= 0)
            _exit(1);
        request += put;
        len -= (size_t)put;
    }
    if (recv(fd, answer, sizeof(answer), 0) < 12 || memcmp(answer, "HTTP/1.1 204", 12) != 0)
        _exit(1);
}

static void *send_all(void *argument)
{
    static char request[BODY_BYTES + 200];
    const int fd = connect_to_server();
    const int head =
        snprintf(request, 200,
                 "POST /write HTTP/1.1\r\nHost: localhost:9009\r\nUser-Agent: bench\r\n"
                 "Content-Type: application/x-protobuf\r\nContent-Encoding: snappy\r\n"
                 "Content-Length: %d\r\n\r\n",
                 BODY_BYTES);

    for (int i = 0; i < REQUESTS; i++)
        ask(fd, request, (size_t)head + BODY_BYTES);
    return argument;
}

static void run_clients(void)
{
    pthread_t threads[CONNECTIONS];

    for (int i = 0; i < CONNECTIONS; i++)
        pthread_create(&threads[i], NULL, send_all, NULL);
    for (int i = 0; i < CONNECTIONS; i++)
        pthread_join(threads[i], NULL);
    _exit(0);
}

static double cpu_us(void)
{
    struct rusage usage;

    getrusage(RUSAGE_SELF, &usage);
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1e6 +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
}

static double resident_kib(void)
{
    FILE *file = fopen("/proc/self/statm", "r");
    long pages = 0;

    if (file == NULL || fscanf(file, "%*d %ld", &pages) != 1)
        exit(1);
    fclose(file);
    return (double)pages * (double)sysconf(_SC_PAGESIZE) / 1024;
}

/* Connects and reports that, then sends a request on each connection and reports again. */
static void run_idle(int told, int go_on)
{
    static const char request[] =
        "POST /write HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx";
    static int fds[IDLE];
    char byte = 0;

    for (int i = 0; i < IDLE; i++)
        fds[i] = connect_to_server();
    nanosleep(&(struct timespec){.tv_nsec = 300000000}, NULL);
    if (write(told, &byte, 1) != 1 || read(go_on, &byte, 1) != 1)
        _exit(1);
    for (int i = 0; i < IDLE; i++)
        ask(fds[i], request, sizeof(request) - 1);
    if (write(told, &byte, 1) != 1 || read(go_on, &byte, 1) != 1)
        _exit(1);
    _exit(0);
}

static void measure_idle(void)
{
    const double before = resident_kib();
    int told[2], go_on[2];
    double connected, used;
    char byte = 0;

    if (pipe(told) != 0 || pipe(go_on) != 0)
        exit(1);
    if (fork() == 0)
        run_idle(told[1], go_on[0]);
    if (read(told[0], &byte, 1) != 1)
        exit(1);
    connected = resident_kib();
    if (write(go_on[1], &byte, 1) != 1 || read(told[0], &byte, 1) != 1)
        exit(1);
    used = resident_kib();
    if (write(go_on[1], &byte, 1) != 1)
        exit(1);
    wait(NULL);
    printf("{\"bench\":\"http_idle_connection\",\"unit\":\"KiB\",\"connected\":%.2f,\"used\":%.2f,"
           "\"connections\":%d}\n",
           (connected - before) / IDLE, (used - before) / IDLE, IDLE);
}

int main(void)
{
    const struct tide_http_route routes[] = {{"POST", "/write", TIDE_HTTP_WRITE,
                                              TIDE_HTTP_POOL_WRITE, 1 << 20, no_content, NULL,
                                              TIDE_HTTP_REFUSES}};
    const struct tide_http_options options = {.listen = "127.0.0.1:0",
                                              .loop_threads = 1,
                                              .pool_threads = {2, 1, 1, 1},
                                              .pool_queue_max = {1024, 16, 16, 16},
                                              .connections_max = 16384,
                                              .idle_timeout_s = 300,
                                              .request_timeout_s = 60,
                                              .bodies_bytes_max = 256 << 20,
                                              .routes = routes,
                                              .route_count = 1};
    struct tide_http_server *server;
    struct tide_diag diag = {""};
    double cpu, seconds;
    int64_t start_ns;

    if (tide_http_server_start(&options, &server, &diag) != TIDE_OK) {
        fprintf(stderr, "%s\n", diag.text);
        return 1;
    }
    port = tide_http_server_port(server);
    measure_idle();
    cpu = cpu_us();
    start_ns = tide_clock_mono_ns();
    if (fork() == 0)
        run_clients();
    wait(NULL);
    seconds = (double)(tide_clock_mono_ns() - start_ns) * 1e-9;
    printf("{\"bench\":\"http_post_64k\",\"unit\":\"us CPU/request\",\"mean\":%.2f,"
           "\"requests_per_s\":%.0f}\n",
           (cpu_us() - cpu) / (CONNECTIONS * REQUESTS), CONNECTIONS * REQUESTS / seconds);
    tide_http_server_stop(server, 1000);
    return 0;
}
