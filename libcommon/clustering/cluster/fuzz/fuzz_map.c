/* Property: any bytes are a valid map, corrupt, or for a newer version. A map that was read is read
 * again as the same. */
#include "tide/cluster/map.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_cluster_map *map = NULL, *again = NULL;
    struct tide_buf second = {0}, third = {0};
    struct tide_diag diag = {""};
    enum tide_err err = tide_cluster_map_decode((struct tide_slice){data, size}, &map, &diag);

    TIDE_ASSERT(err == TIDE_OK || ((err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NEWER ||
                                    err == TIDE_ERR_UNSUPPORTED) &&
                                   diag.text[0] != 0));
    if (err != TIDE_OK)
        return 0;
    tide_cluster_map_encode(map, &second);
    TIDE_ASSERT(tide_cluster_map_decode(tide_buf_view(&second), &again, NULL) == TIDE_OK);
    tide_cluster_map_encode(again, &third);
    TIDE_ASSERT(tide_slice_eq(tide_buf_view(&second), tide_buf_view(&third)));
    tide_cluster_map_free(again);
    tide_cluster_map_free(map);
    tide_buf_deinit(&second);
    tide_buf_deinit(&third);
    return 0;
}
