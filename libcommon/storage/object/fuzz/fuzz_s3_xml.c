/* Property: any response is either a page of a listing or invalid, and a page's objects are whole
 * records with a key; the text of an element fits where it is put. */
#include "bucket_private.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct tide_slice xml = {data, size};
    struct tide__bucket_page page = {0};
    char text[16];

    if (tide__s3_read_page(xml, &page) == TIDE_OK || tide__azure_read_page(xml, &page) == TIDE_OK ||
        tide__gcs_service.read_page(xml, &page) == TIDE_OK) {
        struct tide_reader reader = tide_reader(tide_buf_view(&page.objects));

        while (reader.rest.len > 0) {
            (void)tide_get_uvarint(&reader); /* Its size, and when it was modified. */
            (void)tide_get_varint(&reader);
            TIDE_ASSERT(tide_get_bytes(&reader).len > 0);
        }
        TIDE_ASSERT(page.next.len == 0 || page.next.ptr[page.next.len - 1] == '\0');
    }
    if (tide__xml_element(xml, "Error/Code", text, sizeof(text)))
        TIDE_ASSERT(strlen(text) < sizeof(text));
    tide_buf_deinit(&page.objects);
    tide_buf_deinit(&page.next);
    return 0;
}
