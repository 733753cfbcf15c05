/* Computes SHA-256 digests. */
#include "auth_private.h"

#include "tide/base/assert.h"

void tide__sha256(struct tide_slice a, struct tide_slice b, uint8_t out[TIDE__DIGEST_BYTES])
{
    EVP_MD_CTX *context = EVP_MD_CTX_new();

    /* Without memory no credentials can be compared, and an empty digest must not match one. */
    TIDE_ASSERT(context != NULL);
    TIDE_ASSERT(EVP_DigestInit_ex(context, EVP_sha256(), NULL) == 1);
    EVP_DigestUpdate(context, a.ptr, a.len);
    EVP_DigestUpdate(context, b.ptr, b.len);
    TIDE_ASSERT(EVP_DigestFinal_ex(context, out, NULL) == 1);
    EVP_MD_CTX_free(context);
}
