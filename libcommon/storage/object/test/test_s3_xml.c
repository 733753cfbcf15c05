#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#include "bucket_private.h"
#include "tide/base/mem.h"

#define DECLARATION "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"

/* The example from Amazon's reference, with one more object. */
#define LISTING                                                                                    \
    DECLARATION                                                                                    \
    "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Name>bucket</Name>"      \
    "<Prefix/><KeyCount>2</KeyCount><MaxKeys>1000</MaxKeys><IsTruncated>%s</IsTruncated>%s"        \
    "<Contents><Key>a/b &amp; &lt;c&gt;</Key><LastModified>2026-03-01T12:34:56.789Z"               \
    "</LastModified><ETag>&quot;70ee1738b6b21e2c8a43f3a5ab0eee71&quot;</ETag><Size>434234</Size>"  \
    "<StorageClass>STANDARD</StorageClass><Owner><ID>x</ID></Owner></Contents>\n"                  \
    "<Contents><Size>18446744073709551615</Size><Key>z</Key>"                                      \
    "<LastModified>1970-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>"

static enum tide_err read_page(const char *xml, struct tide__bucket_page *page)
{
    return tide__s3_read_page(tide_slice_str(xml), page);
}

static void expect_object(struct tide_reader *reader, const char *key, uint64_t size,
                          int64_t modified_ms)
{
    assert_true(tide_get_uvarint(reader) == size);
    assert_true(tide_get_varint(reader) == modified_ms);
    assert_true(tide_slice_eq(tide_get_bytes(reader), tide_slice_str(key)));
    assert_int_equal(tide_get_ok(reader), TIDE_OK);
}

static void free_page(struct tide__bucket_page *page)
{
    tide_buf_deinit(&page->objects);
    tide_buf_deinit(&page->next);
}

static void test_page__has_all_objects_and_where_it_goes_on(void **state)
{
    struct tide__bucket_page page = {0};
    struct tide_reader reader;
    char xml[2000];

    (void)state;
    snprintf(xml, sizeof(xml), LISTING, "true",
             "<NextContinuationToken>1/+=&#x41;</NextContinuationToken>");
    assert_int_equal(read_page(xml, &page), TIDE_OK);
    reader = tide_reader(tide_buf_view(&page.objects));
    expect_object(&reader, "a/b & <c>", 434234, INT64_C(1772368496000));
    expect_object(&reader, "z", UINT64_MAX, 0);
    assert_int_equal(reader.rest.len, 0);
    assert_string_equal((const char *)page.next.ptr, "1/+=A");
    snprintf(xml, sizeof(xml), LISTING, "false", "");
    assert_int_equal(read_page(xml, &page), TIDE_OK);
    assert_int_equal(page.next.len, 0);
    assert_int_equal(read_page("<ListBucketResult/>", &page), TIDE_OK);
    assert_int_equal(page.objects.len, 0);
    free_page(&page);
}

static void test_page__has_no_folders_of_azure(void **state)
{
#define BLOB(name, type)                                                                           \
    "<Blob><Name>" name "</Name><Properties><Last-Modified>Thu, 01 Jan 1970 00:00:01 GMT"          \
    "</Last-Modified>" type "<Content-Length>0</Content-Length></Properties></Blob>"
#define FOLDER BLOB("a", "<ResourceType>directory</ResourceType>")
#define FILES BLOB("a/b", "") BLOB("a/c", "<ResourceType>file</ResourceType>")
    const char *xml = "<EnumerationResults><Blobs>" FOLDER FILES "</Blobs></EnumerationResults>";
    struct tide__bucket_page page = {0};
    struct tide_reader reader;

    (void)state;
    assert_int_equal(tide__azure_read_page(tide_slice_str(xml), &page), TIDE_OK);
    reader = tide_reader(tide_buf_view(&page.objects));
    expect_object(&reader, "a/b", 0, 1000);
    expect_object(&reader, "a/c", 0, 1000);
    assert_int_equal(reader.rest.len, 0);
    free_page(&page);
}

static void test_page__refuses_what_is_none(void **state)
{
    static const char *const bad[] = {
        "",
        "text",
        "<html/>",
        "<Error><Code>InternalError</Code></Error>",
        "<ListBucketResult>",
        "<ListBucketResult/><ListBucketResult/>",
        "<!DOCTYPE a [<!ENTITY b \"c\">]><ListBucketResult/>",
        "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
        "<ListBucketResult><Contents><Size>1</Size></Contents></ListBucketResult>",
        "<ListBucketResult><Contents><Key>a</Key><Size>-1</Size></Contents></ListBucketResult>",
        "<ListBucketResult><Contents><Key>a</Key><Size>18446744073709551616</Size></Contents>"
        "</ListBucketResult>",
        "<ListBucketResult><Contents><Key>a</Key><Size/></Contents></ListBucketResult>",
        "<ListBucketResult><Contents><Key>a</Key><LastModified>today</LastModified></Contents>"
        "</ListBucketResult>",
    };
    struct tide__bucket_page page = {0};

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        if (read_page(bad[i], &page) != TIDE_ERR_CORRUPT)
            fail_msg("taken: %s", bad[i]);
    }
    free_page(&page);
}

/* A server must not make us hold more than a key can be. */
static void test_xml__has_bounds(void **state)
{
    struct tide_buf deep = {0};
    struct tide_buf broad = {0};
    struct tide__bucket_page page = {0};

    (void)state;
    for (int i = 0; i < 1000; i++)
        tide_buf_str(&deep, "<a>");
    for (int i = 0; i < 1000; i++)
        tide_buf_str(&deep, "</a>");
    assert_int_equal(tide__s3_read_page(tide_buf_view(&deep), &page), TIDE_ERR_CORRUPT);
    tide_buf_str(&broad, "<ListBucketResult><Contents><Key>");
    for (int i = 0; i < 10000; i++)
        tide_buf_str(&broad, "x");
    tide_buf_str(&broad, "</Key></Contents></ListBucketResult>");
    assert_int_equal(tide__s3_read_page(tide_buf_view(&broad), &page), TIDE_ERR_CORRUPT);
    free_page(&page);
    tide_buf_deinit(&deep);
    tide_buf_deinit(&broad);
}

static void test_element__is_found_by_its_path(void **state)
{
    const struct tide_slice xml = TIDE_SLICE(
        DECLARATION "  \n<Error><Other><Code>no</Code></Other><Code>NoSuchKey</Code></Error>");
    char out[10] = "";

    (void)state;
    assert_true(tide__xml_element(xml, "Error/Code", out, sizeof(out)));
    assert_string_equal(out, "NoSuchKey");
    assert_false(tide__xml_element(xml, "Error/Code", out, sizeof(out) - 1));
    assert_false(tide__xml_element(xml, "Code", out, sizeof(out)));
    assert_false(tide__xml_element(TIDE_SLICE("<Error><Code>x"), "Error/Code", out, 2));
}

static void test_page__survives_each_failed_allocation(void **state)
{
    char xml[2000];

    (void)state;
    snprintf(xml, sizeof(xml), LISTING, "false", "");
    for (int nth = 1;; nth++) {
        struct tide__bucket_page page = {0};
        enum tide_err err;
        bool fired;

        tide_test_mem_fail_nth(nth);
        err = read_page(xml, &page);
        fired = tide_test_mem_fired();
        assert_int_equal(err, fired ? TIDE_ERR_NO_MEMORY : TIDE_OK);
        free_page(&page);
        assert_int_equal(tide_test_mem_live(), 0);
        if (!fired)
            break;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_page__has_all_objects_and_where_it_goes_on),
        cmocka_unit_test(test_page__has_no_folders_of_azure),
        cmocka_unit_test(test_page__refuses_what_is_none),
        cmocka_unit_test(test_xml__has_bounds),
        cmocka_unit_test(test_element__is_found_by_its_path),
        cmocka_unit_test(test_page__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
