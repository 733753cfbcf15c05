/* Tests that need no server. tests/object has the others. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "bucket_private.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"

static struct tide_objects_options good(void)
{
    return (struct tide_objects_options){.url = "s3://bucket",
                                         .endpoint = "https://there.example",
                                         .access_key = "key",
                                         .secret_key = "secret",
                                         .skip_check = true};
}

static int clear_environment(void **state)
{
    static const char *const variables[] = {"AWS_ENDPOINT_URL_S3",
                                            "AWS_ENDPOINT_URL",
                                            "AWS_REGION",
                                            "AWS_DEFAULT_REGION",
                                            "AWS_ACCESS_KEY_ID",
                                            "AWS_SECRET_ACCESS_KEY",
                                            "AWS_SESSION_TOKEN",
                                            "AWS_CA_BUNDLE",
                                            "AWS_WEB_IDENTITY_TOKEN_FILE",
                                            "AWS_ROLE_ARN",
                                            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
                                            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                                            "AWS_EC2_METADATA_DISABLED",
                                            "AWS_EC2_METADATA_SERVICE_ENDPOINT",
                                            "AWS_PROFILE",
                                            "AWS_CONFIG_FILE",
                                            "AWS_SHARED_CREDENTIALS_FILE",
                                            "HOME",
                                            "AZURE_STORAGE_ACCOUNT",
                                            "AZURE_STORAGE_KEY",
                                            "AZURE_STORAGE_KEY_SECOND",
                                            "AZURE_STORAGE_SERVICE_ENDPOINT",
                                            "AZURE_STORAGE_SERVICE_ENDPOINT_SECOND"};

    (void)state;
    for (size_t i = 0; i < sizeof(variables) / sizeof(variables[0]); i++)
        unsetenv(variables[i]);
    return 0;
}

static const struct tide__bucket *opened(const struct tide_objects_options *options,
                                         struct tide_objects **store)
{
    struct tide_diag diag = {""};

    if (tide_objects_open(options, store, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    return (const struct tide__bucket *)*store;
}

static void expect_url(struct tide_objects_options options, const char *url, const char *prefix)
{
    struct tide_objects *store = NULL;
    const struct tide__bucket *s3 = opened(&options, &store);

    assert_string_equal(s3->url, url);
    assert_string_equal(s3->prefix, prefix);
    tide_objects_close(store);
}

static void test_open__finds_the_bucket(void **state)
{
    struct tide_objects_options options = good();

    (void)state;
    expect_url(options, "https://bucket.there.example/", "");
    options.url = "s3://bucket/some/prefix//";
    expect_url(options, "https://bucket.there.example/", "some/prefix/");
    options.path_style = true;
    options.endpoint = "http://there:9000/";
    expect_url(options, "http://there:9000/bucket/", "some/prefix/");
    options = good();
    options.endpoint = "http://127.0.0.1:9000";
    expect_url(options, "http://127.0.0.1:9000/bucket/", "");
    options.endpoint = "http://[::1]:9000";
    expect_url(options, "http://[::1]:9000/bucket/", "");
    options = good();
    options.url = "s3://a.bucket";
    expect_url(options, "https://there.example/a.bucket/", "");
    options.endpoint = "http://there.example";
    expect_url(options, "http://a.bucket.there.example/", "");
    options = good();
    options.endpoint = NULL;
    options.region = "eu-west-1";
    expect_url(options, "https://bucket.s3.eu-west-1.amazonaws.com/", "");
    options.region = "cn-north-1";
    expect_url(options, "https://bucket.s3.cn-north-1.amazonaws.com.cn/", "");
}

static void test_open__asks_the_environment(void **state)
{
    const struct tide_objects_options options = {.url = "s3://bucket", .skip_check = true};
    struct tide_objects_options own_keys = good();
    struct tide_objects *store = NULL;
    const struct tide__bucket *s3;

    (void)state;
    setenv("AWS_ENDPOINT_URL", "http://10.0.0.1", 1);
    setenv("AWS_DEFAULT_REGION", "there", 1);
    setenv("AWS_ACCESS_KEY_ID", "environment", 1);
    setenv("AWS_SECRET_ACCESS_KEY", "its secret", 1);
    setenv("AWS_SESSION_TOKEN", "its token", 1);
    s3 = opened(&options, &store);
    assert_string_equal(s3->url, "http://10.0.0.1/bucket/");
    assert_string_equal(s3->region, "there");
    assert_string_equal(s3->keys->access_key, "environment");
    assert_string_equal(s3->keys->secret_key, "its secret");
    assert_string_equal(s3->keys->token_header, "x-amz-security-token: its token");
    tide_objects_close(store);
    s3 = opened(&own_keys, &store);
    assert_string_equal(s3->keys->access_key, "key");
    assert_null(s3->keys->token_header); /* It belongs to the other key. */
    tide_objects_close(store);
}

static void refused(struct tide_objects_options options, const char *text)
{
    struct tide_objects *store = NULL;
    struct tide_diag diag = {""};

    assert_int_equal(tide_objects_open(&options, &store, &diag), TIDE_ERR_INVALID);
    if (strstr(diag.text, text) == NULL)
        fail_msg("\"%s\" does not say \"%s\"", diag.text, text);
    if (strstr(diag.text, "hunter2") != NULL)
        fail_msg("a secret is told: %s", diag.text);
    assert_null(store);
}

static enum tide__s3_role role_at(const char *endpoint)
{
    const struct tide_objects_options options = {
        .url = "s3://bucket", .endpoint = endpoint, .skip_check = true};
    struct tide_objects *store = NULL;
    const enum tide__s3_role role = opened(&options, &store)->role;

    tide_objects_close(store);
    return role;
}

/* The server is not contacted before the first request. */
static void test_open__finds_who_gives_out_keys(void **state)
{
    static const char *const amazon[] = {
        NULL, "https://s3.cn-north-1.amazonaws.com.cn",
        "https://bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com:443"};
    static const char *const others[] = {"https://amazonaws.com.example", "https://xamazonaws.com",
                                         "http://there:9000/.amazonaws.com"};
    struct tide_objects_options options = {.url = "s3://bucket", .skip_check = true};

    (void)state;
    for (size_t i = 0; i < sizeof(amazon) / sizeof(amazon[0]); i++)
        assert_int_equal(role_at(amazon[i]), TIDE__S3_ROLE_INSTANCE);
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        options.endpoint = others[i];
        refused(options, "AWS_ACCESS_KEY_ID");
    }
    options.endpoint = NULL;
    options.access_key = "half a key";
    refused(options, "AWS_SECRET_ACCESS_KEY");
    options.access_key = NULL;
    setenv("AWS_EC2_METADATA_DISABLED", "True", 1);
    refused(options, "AWS_ACCESS_KEY_ID");
    setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1/", 1);
    assert_int_equal(role_at("http://there:9000"), TIDE__S3_ROLE_CONTAINER);
    setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "/token", 1);
    assert_int_equal(role_at(NULL), TIDE__S3_ROLE_CONTAINER); /* There is no role for the token. */
    setenv("AWS_ROLE_ARN", "arn:aws:iam::1:role/a", 1);
    assert_int_equal(role_at(NULL), TIDE__S3_ROLE_WEB_IDENTITY);
    setenv("AWS_ACCESS_KEY_ID", "key", 1);
    setenv("AWS_SECRET_ACCESS_KEY", "secret", 1);
    assert_int_equal(role_at(NULL), TIDE__S3_ROLE_NONE);
}

/* Checks where a store is, and its secret key. NULL: it will ask for one. */
static void expect_account(const char *store_url, const char *url, const char *secret_key)
{
    const struct tide_objects_options options = {.url = store_url, .skip_check = true};
    struct tide_objects *store = NULL;
    const struct tide__bucket *bucket = opened(&options, &store);

    assert_string_equal(bucket->url, url);
    assert_int_equal(bucket->fetch_keys != NULL, secret_key == NULL);
    if (secret_key != NULL)
        assert_string_equal(bucket->keys->secret_key, secret_key);
    tide_objects_close(store);
}

static void test_open__reads_the_profiles_of_amazons_tools(void **state)
{
    const struct tide_objects_options options = {.url = "s3://bucket", .skip_check = true};
    char home[] = "/tmp/tidemark-home-XXXXXX", folder[64], config[80], credentials[80];

    (void)state;
    assert_non_null(mkdtemp(home));
    snprintf(folder, sizeof(folder), "%s/.aws", home);
    snprintf(config, sizeof(config), "%s/config", folder);
    snprintf(credentials, sizeof(credentials), "%s/credentials", folder);
    assert_int_equal(tide_file_mkdirs(folder, NULL), TIDE_OK);
    assert_int_equal(tide_file_save(config,
                                    TIDE_SLICE("[default]\nregion = north # A comment.\n"
                                               "s3 =\n  region = nested\n"
                                               "[profile lab]\nendpoint_url=http://10.0.0.1\n"
                                               "aws_secret_access_key = replaced\n"
                                               "[profile login]\nsso_session = company\n"
                                               "[profile machine]\nregion = south\n"),
                                    NULL),
                     TIDE_OK);
    assert_int_equal(tide_file_save(credentials,
                                    TIDE_SLICE("\xef\xbb\xbf[default]\r\naws_access_key_id = a\r\n"
                                               "aws_secret_access_key = first=\r\n"
                                               "[lab]\naws_access_key_id=b\n"
                                               "aws_secret_access_key=second\n"
                                               "[half]\naws_secret_access_key=hunter2"),
                                    NULL),
                     TIDE_OK);
    setenv("HOME", home, 1);
    expect_account("s3://bucket", "https://bucket.s3.north.amazonaws.com/", "first=");
    setenv("AWS_PROFILE", "lab", 1);
    expect_account("s3://bucket", "http://10.0.0.1/bucket/", "second");
    setenv("AWS_PROFILE", "machine", 1);
    expect_account("s3://bucket", "https://bucket.s3.south.amazonaws.com/", NULL);
    setenv("AWS_PROFILE", "login", 1);
    refused(options, "sso_session");
    setenv("AWS_PROFILE", "half", 1);
    refused(options, "aws_access_key_id");
    setenv("AWS_PROFILE", "absent", 1);
    refused(options, "AWS_PROFILE");
    unsetenv("AWS_PROFILE");
    setenv("AWS_ACCESS_KEY_ID", "c", 1);
    setenv("AWS_SECRET_ACCESS_KEY", "third", 1);
    expect_account("s3://bucket", "https://bucket.s3.us-east-1.amazonaws.com/", "third");
    assert_int_equal(unlink(config) | unlink(credentials), 0);
    assert_int_equal(rmdir(folder), 0);
    assert_int_equal(rmdir(home), 0);
}

static void test_open__keeps_accounts_of_azure_apart(void **state)
{
    (void)state;
    setenv("AZURE_STORAGE_KEY", "AAAA", 1);
    setenv("AZURE_STORAGE_SERVICE_ENDPOINT", "https://first.blob.core.chinacloudapi.cn", 1);
    expect_account("azure://first/box", "https://first.blob.core.chinacloudapi.cn/box/", "AAAA");
    expect_account("azure://second/box", "https://second.blob.core.chinacloudapi.cn/box/", NULL);
    setenv("AZURE_STORAGE_SERVICE_ENDPOINT", "http://127.0.0.1:10000/first/", 1);
    expect_account("azure://second/box", "http://127.0.0.1:10000/second/box/", NULL);
    setenv("AZURE_STORAGE_SERVICE_ENDPOINT", "https://gateway.example/blobs", 1);
    expect_account("azure://first/box", "https://gateway.example/blobs/box/", "AAAA");
    setenv("AZURE_STORAGE_ACCOUNT", "first", 1);
    expect_account("azure://first/box", "https://gateway.example/blobs/box/", "AAAA");
    expect_account("azure://second/box", "https://second.blob.core.windows.net/box/", NULL);
    setenv("AZURE_STORAGE_KEY_SECOND", "BBBB", 1);
    setenv("AZURE_STORAGE_SERVICE_ENDPOINT_SECOND", "https://other.example", 1);
    expect_account("azure://second/box", "https://other.example/box/", "BBBB");
}

static void test_open__names_the_bad_option(void **state)
{
    struct tide_objects_options options = good();

    (void)state;
    options.url = "s3://";
    refused(options, "bucket");
    options.url = "s3://a_bucket?/x";
    refused(options, "bucket");
    options.url = "s3://key:hunter2@region/bucket";
    refused(options, "must not have keys");
    options.url = "s3://bucket/a//b";
    refused(options, "prefix");
    options = good();
    options.endpoint = "there:9000";
    refused(options, "there:9000");
    options = good();
    options.access_key = NULL;
    refused(options, "AWS_ACCESS_KEY_ID");
    options = good();
    options.secret_key = "";
    refused(options, "AWS_SECRET_ACCESS_KEY");
    options = good();
    options.region = "eu:west";
    refused(options, "region");
}

/* A server that takes connections and says nothing. */
static int listen_silently(char *endpoint, size_t endpoint_bytes)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(address);
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    assert_int_equal(bind(fd, (struct sockaddr *)&address, len), 0);
    assert_int_equal(listen(fd, 8), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &len), 0);
    snprintf(endpoint, endpoint_bytes, "http://127.0.0.1:%d", ntohs(address.sin_port));
    return fd;
}

static void *get(void *context)
{
    struct tide_blob blob;

    return (void *)(intptr_t)tide_objects_get(context, "x", &blob, NULL);
}

/* Cancels a store while one call waits for the server at fd, and others for that call. */
static void cancel_while_waiting(const struct tide_objects_options *options, int fd)
{
    struct tide_objects *store = NULL;
    pthread_t threads[3];
    int client;
    int64_t begin_ms = tide_clock_mono_ms();

    opened(options, &store);
    for (int i = 0; i < 3; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, get, store), 0);
    client = accept(fd, NULL, NULL); /* One is under way. */
    assert_true(client >= 0);
    tide_objects_cancel(store);
    for (int i = 0; i < 3; i++) {
        void *err = NULL;

        pthread_join(threads[i], &err);
        assert_int_equal((intptr_t)err, TIDE_ERR_CANCELED);
    }
    /* Otherwise the stalled connection ended the call. */
    assert_true(tide_clock_mono_ms() - begin_ms < 14000);
    tide_objects_close(store);
    close(client);
    close(fd);
}

/* One call waits for a response, others for its connection. */
static void test_cancel__ends_calls_that_wait(void **state)
{
    struct tide_objects_options options = good();
    char endpoint[64];
    int fd = listen_silently(endpoint, sizeof(endpoint));

    (void)state;
    options.endpoint = endpoint;
    options.connections_max = 1;
    cancel_while_waiting(&options, fd);
}

/* One call waits for keys from the metadata service, others for the same keys. */
static void test_cancel__ends_calls_that_wait_for_keys(void **state)
{
    char endpoint[64];
    const struct tide_objects_options options = {
        .url = "s3://bucket", .endpoint = endpoint, .skip_check = true};
    int fd = listen_silently(endpoint, sizeof(endpoint));

    (void)state;
    setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", endpoint, 1);
    cancel_while_waiting(&options, fd);
}

static void test_open__survives_each_failed_allocation(void **state)
{
    const struct tide_objects_options options = good();
    long live = tide_test_mem_live();

    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_objects *store = NULL;
        enum tide_err err;
        bool fired;

        tide_test_mem_fail_nth(nth);
        err = tide_objects_open(&options, &store, NULL);
        fired = tide_test_mem_fired();
        assert_int_equal(err, fired ? TIDE_ERR_NO_MEMORY : TIDE_OK);
        tide_objects_close(store);
        assert_int_equal(tide_test_mem_live(), live);
        if (!fired)
            break;
    }
}

#define ALONE(test) cmocka_unit_test_setup(test, clear_environment)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ALONE(test_open__finds_the_bucket),
        ALONE(test_open__asks_the_environment),
        ALONE(test_open__finds_who_gives_out_keys),
        ALONE(test_open__reads_the_profiles_of_amazons_tools),
        ALONE(test_open__keeps_accounts_of_azure_apart),
        ALONE(test_open__names_the_bad_option),
        ALONE(test_cancel__ends_calls_that_wait),
        ALONE(test_cancel__ends_calls_that_wait_for_keys),
        ALONE(test_open__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
