#include "client/c/net/jitter.h"

#include <string.h>
#include <sys/param.h>
#include <sys/random.h>
#include <time.h>

void jitter_fill(void *bytes, size_t n)
{
    struct timespec ts;

    if (getrandom(bytes, n, 0) != (ssize_t)n) {
        (void)clock_gettime(CLOCK_MONOTONIC, &ts);
        memset(bytes, 0, n);
        memcpy(bytes, &ts, MIN(sizeof(ts), n));
    }
}

uint64_t jitter_below(uint64_t limit)
{
    uint64_t random = 0;

    jitter_fill(&random, sizeof(random));
    return random % limit;
}
