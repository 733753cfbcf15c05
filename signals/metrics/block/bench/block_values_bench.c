/* Usage: block_values_bench FILE. Measures the bytes per sample and the speed of encoding and
 * decoding recorded series. For each series the file has a count (uint32_t) and that many doubles,
 * all little-endian. Longer series are split into chunks. record.py in this directory creates such
 * a file. */
#include "encoding/values_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

struct chunk {
    size_t at; /* In the encoded bytes. */
    size_t first, count;
};

static uint64_t *bits;
static size_t bits_count;
static struct chunk *chunks;
static size_t chunk_count;

/* CPU time of this thread: others may use the machine. */
static int64_t cpu_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

static void read_all(const char *path)
{
    FILE *f = fopen(path, "rb");
    uint32_t n;

    if (f == NULL) {
        perror(path);
        exit(1);
    }
    while (fread(&n, sizeof(n), 1, f) == 1) {
        bits = realloc(bits, (bits_count + n) * sizeof(*bits));
        chunks = realloc(chunks, (chunk_count + n / TIDE_VALUES_MAX + 1) * sizeof(*chunks));
        if (bits == NULL || chunks == NULL || fread(bits + bits_count, sizeof(*bits), n, f) != n) {
            fprintf(stderr, "%s: cut off\n", path);
            exit(1);
        }
        for (uint32_t i = 0; i < n; i += TIDE_VALUES_MAX)
            chunks[chunk_count++] = (struct chunk){
                0, bits_count + i, n - i < TIDE_VALUES_MAX ? n - i : TIDE_VALUES_MAX};
        bits_count += n;
    }
    fclose(f);
}

static void decode_all(const char *name, const struct tide__kernels *kernels,
                       const struct tide_buf *encoded)
{
    const int64_t start = cpu_ns();
    uint64_t out[TIDE__VALUES_ROOM];
    size_t used, samples = 0, wrong = 0;

    while (cpu_ns() - start < 500000000) {
        for (size_t i = 0; i < chunk_count; i++) {
            struct tide_slice in = {encoded->ptr + chunks[i].at,
                                    encoded->len - TIDE_VALUES_PAD - chunks[i].at};

            if (tide__values_decode(kernels, in, chunks[i].count, out, &used) != TIDE_OK ||
                (samples < bits_count &&
                 memcmp(out, bits + chunks[i].first, chunks[i].count * 8) != 0))
                wrong++;
            samples += chunks[i].count;
        }
    }
    printf("decode %-8s %7.0f M samples/s, %zu chunks wrong\n", name,
           (double)samples * 1e3 / (double)(cpu_ns() - start), wrong);
}

int main(int argc, char **argv)
{
    struct tide_buf encoded = {0};
    size_t constant = 0, domains[4] = {0}, bytes[4] = {0};
    int64_t start;

    if (argc != 2) {
        fprintf(stderr, "usage: block_values_bench FILE\n");
        return 2;
    }
    read_all(argv[1]);
    start = cpu_ns();
    for (size_t i = 0; i < chunk_count; i++) {
        chunks[i].at = encoded.len;
        tide_values_encode(bits + chunks[i].first, chunks[i].count, &encoded);
        domains[encoded.ptr[chunks[i].at] & 3]++;
        bytes[encoded.ptr[chunks[i].at] & 3] += encoded.len - chunks[i].at;
    }
    printf("encode %.0f ns/sample\n", (double)(cpu_ns() - start) / (double)bits_count);
    printf("%zu samples in %zu chunks: %.4f B/sample\n", bits_count, chunk_count,
           (double)encoded.len / (double)bits_count);
    constant = domains[0];
    printf("constant %zu chunks %zu B, decimal %zu %zu B, bits %zu %zu B, decimal+ulps %zu %zu B\n",
           constant, bytes[0], domains[1], bytes[1], domains[2], bytes[2], domains[3], bytes[3]);
    (void)tide_buf_reserve(&encoded, TIDE_VALUES_PAD);
    encoded.len += TIDE_VALUES_PAD;
    decode_all("scalar", &tide__kernels_scalar, &encoded);
    if (tide__kernels_avx2() != NULL)
        decode_all("avx2", tide__kernels_avx2(), &encoded);
    return 0;
}
