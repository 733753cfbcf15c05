#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fetch_private.h"
#include "file_transfer_wire_private.h"
#include "support_port.h"
#include "support_view.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define NODE 1
#define SHARD 5

static char dir[] = "/tmp/tide-remote-fetch-XXXXXX";
static struct tide_cluster_view *view;
static struct tide_rpc_server *rpc;
static struct tide_fetch_server *files;
static uint16_t port;
static atomic_bool never;

static const char *at(char path[256], const char *name)
{
    snprintf(path, 256, "%s/%s", dir, name);
    return path;
}

/* ---- The server's side ---- */

/* "longer" claims more than its file has. */
static enum tide_err open_file(void *context, uint32_t shard, const char *name,
                               struct tide_fragment_reader **out)
{
    char path[256];
    struct stat st;
    int fd;

    (void)context;
    if (shard != SHARD)
        return TIDE_ERR_NOT_FOUND;
    fd = open(at(path, name), O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return TIDE_ERR_NOT_FOUND;
    if (fstat(fd, &st) != 0) {
        close(fd);
        return TIDE_ERR_IO;
    }
    return tide_fragment_reader_adopt(
        fd, (uint64_t)st.st_size + (strcmp(name, "longer") == 0 ? 1000 : 0), name, out);
}

static bool respond_at_once(void *context, int64_t *response_ms)
{
    (void)context;
    *response_ms = 0;
    return true;
}

static void serve(void)
{
    char address[64];

    assert_int_equal(tide_rpc_server_new(view->env, &rpc), TIDE_OK);
    assert_int_equal(tide_fetch_serve(rpc, open_file, respond_at_once, NULL, &files), TIDE_OK);
    snprintf(address, sizeof(address), "127.0.0.1:%u", port);
    assert_int_equal(tide_rpc_server_start(rpc, address, NULL), TIDE_OK);
}

static void unserve(void)
{
    tide_rpc_server_stop(rpc, 0);
    tide_fetch_server_free(files);
    rpc = NULL;
    files = NULL;
}

static int start(void **state)
{
    (void)state;
    port = test_port_reserve();
    view = fake_view_new(1);
    serve();
    fake_view_address(view, NODE, port);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    unserve();
    fake_view_free(view);
    return 0;
}

static int make_dir(void **state)
{
    (void)state;
    return mkdtemp(dir) == NULL ? -1 : 0;
}

static int remove_dir(void **state)
{
    char command[64];

    (void)state;
    snprintf(command, sizeof(command), "rm -rf %s", dir);
    return system(command);
}

static void make_file(const char *name, size_t len, struct tide_buf *content)
{
    char path[256];
    uint8_t *bytes = tide_buf_reserve(content, len + 1);
    struct tide_file_writer *writer;

    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)(i * 7 + i / 251);
    content->len = len;
    assert_int_equal(tide_file_writer_begin(at(path, name), &writer, NULL), TIDE_OK);
    assert_int_equal(tide_file_writer_add(writer, tide_buf_view(content), NULL), TIDE_OK);
    assert_int_equal(tide_file_writer_commit(writer, NULL), TIDE_OK);
}

static void expect_file(const char *name, struct tide_slice content)
{
    char path[256], unfinished[300];
    struct tide_buf read = {0};

    assert_int_equal(tide_file_read(at(path, name), 1 << 30, &read, NULL), TIDE_OK);
    assert_true(tide_slice_eq(tide_buf_view(&read), content));
    tide_buf_deinit(&read);
    assert_int_equal(unlink(path), 0);
    snprintf(unfinished, sizeof(unfinished), "%s.tmp", path);
    assert_int_not_equal(access(unfinished, F_OK), 0);
}

static void expect_no_file(const char *name)
{
    char path[256], unfinished[300];

    assert_int_not_equal(access(at(path, name), F_OK), 0);
    snprintf(unfinished, sizeof(unfinished), "%s.tmp", path);
    assert_int_not_equal(access(unfinished, F_OK), 0);
}

static enum tide_err fetch(const char *name, const char *as, struct tide_diag *diag)
{
    char path[256];

    return tide_fetch(view, NODE, SHARD, name, at(path, as), 0, &never, diag);
}

static double sent_bytes(void)
{
    struct tide_buf text = {0};
    const char *at_value;
    double value;

    tide_metrics_write(&text);
    tide_buf_byte(&text, '\0');
    at_value = strstr((char *)text.ptr, "\ntide_file_transfer_sent_bytes_total ");
    assert_non_null(at_value);
    value = strtod(at_value + strlen("\ntide_file_transfer_sent_bytes_total "), NULL);
    tide_buf_deinit(&text);
    return value;
}

/* ---- Tests ---- */

static void test_fetch__brings_files_of_all_sizes(void **state)
{
    static const size_t sizes[] = {0, 1, 262143, 262144, 262145, 7000123};

    (void)state;
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct tide_buf content = {0};
        struct tide_diag diag = {0};

        make_file("source", sizes[i], &content);
        assert_int_equal(fetch("source", "copy", &diag), TIDE_OK);
        expect_file("copy", tide_buf_view(&content));
        tide_buf_deinit(&content);
    }
}

static void test_fetch__tells_what_the_server_says(void **state)
{
    struct tide_diag diag = {0};
    struct tide_diag longer = {0};
    struct tide_buf content = {0};

    (void)state;
    assert_int_equal(fetch("missing", "copy", &diag), TIDE_ERR_NOT_FOUND);
    assert_non_null(strstr(diag.text, "missing"));
    expect_no_file("copy");
    make_file("longer", 300000, &content);
    assert_int_equal(fetch("longer", "copy", &longer), TIDE_ERR_IO);
    assert_non_null(strstr(longer.text, "longer"));
    assert_non_null(strstr(longer.text, "300000"));
    expect_no_file("copy");
    tide_buf_deinit(&content);
}

static void test_fetch__asks_for_no_other_directory(void **state)
{
    static const char *const names[] = {"", ".", "..", "../x", "/x", "a//b", "a b"};

    (void)state;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        struct tide__fetch_request request = {.shard = SHARD};
        struct tide_buf bytes = {0};

        assert_int_equal(fetch(names[i], "copy", NULL), TIDE_ERR_INVALID);
        snprintf(request.name, sizeof(request.name), "%s", names[i]);
        tide__fetch_request_write(&bytes, &request);
        assert_int_equal(tide__fetch_request_read(tide_buf_view(&bytes), &request),
                         TIDE_ERR_CORRUPT);
        tide_buf_deinit(&bytes);
    }
}

struct background {
    pthread_t thread;
    const char *name;
    const char *as;
    const struct tide__fetch_limits *limits;
    atomic_bool stop;
    enum tide_err err;
    struct tide_diag diag;
};

static void *fetch_in_background(void *context)
{
    struct background *b = context;
    char path[256];

    b->err =
        tide__fetch(view, NODE, SHARD, b->name, at(path, b->as), b->limits, &b->stop, &b->diag);
    return NULL;
}

static void start_fetch(struct background *b)
{
    assert_int_equal(pthread_create(&b->thread, NULL, fetch_in_background, b), 0);
}

static void wait_sent(double bytes)
{
    const int64_t until = tide_clock_mono_ms() + 120000;

    while (sent_bytes() < bytes) {
        assert_true(tide_clock_mono_ms() < until);
        sleep_ms(2);
    }
}

static const struct tide__fetch_limits limits = {.stall_ms = 5000, .give_up_ms = 10000};

static void test_fetch__goes_on_where_the_connection_broke(void **state)
{
    const size_t size = 8 << 20;
    struct background b = {.name = "source", .as = "copy", .limits = &limits};
    struct tide_buf content = {0};
    double before = sent_bytes();

    (void)state;
    make_file("source", size, &content);
    tide__fetch_server_limit_set(files, 16 << 20);
    start_fetch(&b);
    for (int round = 1; round <= 2; round++) {
        wait_sent(before + round * (double)(2 << 20));
        unserve();
        sleep_ms(50);
        serve();
        tide__fetch_server_limit_set(files, 16 << 20);
    }
    pthread_join(b.thread, NULL);
    assert_string_equal(b.diag.text, "");
    assert_int_equal(b.err, TIDE_OK);
    expect_file("copy", tide_buf_view(&content));
    /* What was on its way when it broke is sent again, and nothing else. */
    assert_true(sent_bytes() - before < (double)size + (4 << 20));
    tide_buf_deinit(&content);
}

static void test_fetch__stops_when_told(void **state)
{
    struct background b = {.name = "source", .as = "copy", .limits = &limits};
    struct tide_buf content = {0};
    double before = sent_bytes();

    (void)state;
    make_file("source", 8 << 20, &content);
    tide__fetch_server_limit_set(files, 1 << 20);
    start_fetch(&b);
    wait_sent(before + 1);
    atomic_store(&b.stop, true);
    pthread_join(b.thread, NULL);
    assert_int_equal(b.err, TIDE_ERR_CANCELED);
    assert_true(sent_bytes() - before < 8 << 20); /* It has not waited for the whole file. */
    expect_no_file("copy");
    /* Also while no node is reachable. */
    unserve();
    b.stop = false;
    start_fetch(&b);
    sleep_ms(100);
    atomic_store(&b.stop, true);
    pthread_join(b.thread, NULL);
    assert_int_equal(b.err, TIDE_ERR_CANCELED);
    serve();
    tide_buf_deinit(&content);
}

static void test_fetch__keeps_the_rate_over_all_files(void **state)
{
    struct background b[2] = {{.name = "source", .as = "copy0", .limits = &limits},
                              {.name = "source", .as = "copy1", .limits = &limits}};
    struct tide_buf content = {0};
    int64_t since = tide_clock_mono_ms();

    (void)state;
    make_file("source", 2 << 20, &content);
    tide__fetch_server_limit_set(files, 8 << 20);
    start_fetch(&b[0]);
    start_fetch(&b[1]);
    for (int i = 0; i < 2; i++) {
        pthread_join(b[i].thread, NULL);
        assert_int_equal(b[i].err, TIDE_OK);
        expect_file(b[i].as, tide_buf_view(&content));
    }
    assert_true(tide_clock_mono_ms() - since >= 400); /* 4 MiB at 8 MiB a second. */
    tide_buf_deinit(&content);
}

static void test_fetch__the_receiver_has_a_rate_of_its_own(void **state)
{
    static const struct tide__fetch_limits slow = {
        .stall_ms = 5000, .give_up_ms = 10000, .bytes_per_s = 4 << 20};
    struct background b = {.name = "source", .as = "copy", .limits = &slow};
    struct tide_buf content = {0};
    const int64_t since = tide_clock_mono_ms();

    (void)state;
    make_file("source", 2 << 20, &content);
    start_fetch(&b);
    pthread_join(b.thread, NULL);
    assert_int_equal(b.err, TIDE_OK);
    expect_file("copy", tide_buf_view(&content));
    assert_true(tide_clock_mono_ms() - since >= 400); /* 2 MiB at 4 MiB a second. */
    tide_buf_deinit(&content);
}

/* ---- Servers that misbehave ---- */

struct liar {
    const char *what;
};

static void lie(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    const struct liar *liar = context;
    struct tide__fetch_request request;
    struct tide_buf size = {0}, piece = {0};
    uint8_t *bytes;

    assert_int_equal(tide__fetch_request_read(tide_buf_view(message), &request), TIDE_OK);
    tide__fetch_size_write(&size, 1000);
    if (tide_rpc_stream_send(stream, &size, SIZE_MAX) != TIDE_OK) { /* The client gave up. */
        tide_buf_deinit(&size);
        return;
    }
    bytes = tide__fetch_piece_begin(&piece, 600);
    memset(bytes, 'x', 600);
    tide__fetch_piece_end(&piece, strcmp(liar->what, "offset") == 0 ? 7 : 0, 600);
    if (strcmp(liar->what, "checksum") == 0)
        piece.ptr[100] ^= 1;
    if (strcmp(liar->what, "silence") == 0) {
        tide_buf_deinit(&piece);
        return;
    }
    assert_int_equal(tide_rpc_stream_send(stream, &piece, SIZE_MAX), TIDE_OK);
    if (strcmp(liar->what, "too much") == 0) {
        bytes = tide__fetch_piece_begin(&piece, 600);
        memset(bytes, 'x', 600);
        tide__fetch_piece_end(&piece, 600, 600);
        assert_int_equal(tide_rpc_stream_send(stream, &piece, SIZE_MAX), TIDE_OK);
    }
    tide_rpc_stream_finish(stream, TIDE_OK, NULL);
}

static void lied(void *context, enum tide_err err, const char *detail)
{
    (void)context;
    (void)err;
    (void)detail;
}

static void *open_lie(void *context, struct tide_rpc_stream *stream,
                      const struct tide_rpc_stream_handler **handler)
{
    static const struct tide_rpc_stream_handler lies = {.message = lie, .closed = lied};

    (void)stream;
    *handler = &lies;
    return context;
}

static void test_fetch__takes_nothing_that_is_wrong(void **state)
{
    static const struct tide__fetch_limits short_patience = {.stall_ms = 150, .give_up_ms = 500};
    static const struct {
        const char *what;
        enum tide_err err;
        const char *says;
    } cases[] = {
        {"checksum", TIDE_ERR_CORRUPT, "file from node 2: wrong checksum at 0"},
        {"offset", TIDE_ERR_CORRUPT, "600 bytes at 7 after 0 of 1000"},
        {"short", TIDE_ERR_CORRUPT, "file from node 2: ends at 600 of 1000"},
        {"too much", TIDE_ERR_CORRUPT, "600 bytes at 600 after 600 of 1000"},
        {"silence", TIDE_ERR_UNAVAILABLE, "file from node 2 at 0: no data received"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct liar liar = {cases[i].what};
        const bool silent = strcmp(liar.what, "silence") == 0;
        const struct tide_rpc_streaming streaming = {
            .method = "/tide.Files/Fetch", .open = open_lie, .context = &liar};
        struct tide_rpc_server *server;
        struct tide_diag diag = {0};
        char path[256];

        assert_int_equal(tide_rpc_server_new(view->env, &server), TIDE_OK);
        assert_int_equal(tide_rpc_server_streaming(server, &streaming), TIDE_OK);
        assert_int_equal(tide_rpc_server_start(server, "127.0.0.1:0", NULL), TIDE_OK);
        tide_rpc_channel_free(view->channels[2]);
        view->channels[2] = NULL;
        fake_view_address(view, 2, tide_rpc_server_port(server));
        assert_int_equal(tide__fetch(view, 2, SHARD, "file", at(path, "copy"),
                                     silent ? &short_patience : &limits, &never, &diag),
                         cases[i].err);
        assert_non_null(strstr(diag.text, cases[i].says));
        expect_no_file("copy");
        tide_rpc_server_stop(server, 0);
    }
}

static void test_fetch_wire__comes_back_and_is_checked(void **state)
{
    struct tide__fetch_request request = {.shard = UINT32_MAX, .offset = UINT64_MAX, .name = "a-1"};
    struct tide__fetch_request read;
    struct tide_buf bytes = {0};
    struct tide_slice piece;
    uint64_t number;

    (void)state;
    tide__fetch_request_write(&bytes, &request);
    assert_int_equal(tide__fetch_request_read(tide_buf_view(&bytes), &read), TIDE_OK);
    assert_int_equal(read.shard, request.shard);
    assert_true(read.offset == request.offset);
    assert_string_equal(read.name, request.name);
    assert_int_equal(tide__fetch_request_read(TIDE_SLICE("\x08\x01"), &read), TIDE_ERR_CORRUPT);
    bytes.len = 0;

    tide__fetch_size_write(&bytes, 12345);
    assert_int_equal(tide__fetch_size_read(tide_buf_view(&bytes), &number), TIDE_OK);
    assert_int_equal(number, 12345);
    bytes.ptr[bytes.len - 1]++; /* Pieces of another format. */
    assert_int_equal(tide__fetch_size_read(tide_buf_view(&bytes), &number), TIDE_ERR_UNSUPPORTED);
    bytes.len--;
    assert_int_equal(tide__fetch_size_read(tide_buf_view(&bytes), &number), TIDE_ERR_CORRUPT);
    bytes.len = 0;

    memcpy(tide__fetch_piece_begin(&bytes, 3), "abc", 3);
    tide__fetch_piece_end(&bytes, 77, 3);
    assert_int_equal(tide__fetch_piece_read(tide_buf_view(&bytes), &number, &piece), TIDE_OK);
    assert_int_equal(number, 77);
    assert_true(tide_slice_eq(piece, TIDE_SLICE("abc")));
    for (size_t len = 0; len < bytes.len; len++)
        assert_int_equal(
            tide__fetch_piece_read((struct tide_slice){bytes.ptr, len}, &number, &piece),
            TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_fetch__brings_files_of_all_sizes, start, stop),
        cmocka_unit_test_setup_teardown(test_fetch__tells_what_the_server_says, start, stop),
        cmocka_unit_test_setup_teardown(test_fetch__asks_for_no_other_directory, start, stop),
        cmocka_unit_test_setup_teardown(test_fetch__goes_on_where_the_connection_broke, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_fetch__stops_when_told, start, stop),
        cmocka_unit_test_setup_teardown(test_fetch__keeps_the_rate_over_all_files, start, stop),
        cmocka_unit_test_setup_teardown(test_fetch__the_receiver_has_a_rate_of_its_own, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_fetch__takes_nothing_that_is_wrong, start, stop),
        cmocka_unit_test(test_fetch_wire__comes_back_and_is_checked),
    };

    return cmocka_run_group_tests(tests, make_dir, remove_dir);
}
