#include "coverage.h"

#include <inttypes.h>
#include <stdio.h>

static const struct {
    uint64_t from;
    const char *text;
} rows[] = {
#define SEEN(NAME, FROM, TEXT) {FROM, TEXT},
#include "coverage.def"
#undef SEEN
};

static bool is_missing(const uint64_t *seen, uint64_t seeds, unsigned i)
{
    return rows[i].from != 0 && seeds >= rows[i].from && seen[i] == 0;
}

bool coverage_is_complete(const uint64_t *seen, uint64_t seeds)
{
    for (unsigned i = 0; i < COVERAGE_N; i++) {
        if (is_missing(seen, seeds, i)) {
            return false;
        }
    }
    return true;
}

void coverage_print(const uint64_t *seen, uint64_t seeds)
{
    for (unsigned i = 0; i < COVERAGE_N; i++) {
        const char *remark = is_missing(seen, seeds, i) ? "  <- NEVER" : "";

        printf("%12" PRIu64 "  %s%s\n", seen[i], rows[i].text, remark);
    }
}
