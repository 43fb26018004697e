#include "base/spelling.h"

#include <ctype.h>
#include <limits.h>
#include <stdbool.h>
#include <string.h>
#include <sys/param.h>

enum { WORD_MAX = 40 }; /* longer words are not compared */

static bool is_letter(char typed, char name)
{
    return tolower((unsigned char)typed) == tolower((unsigned char)name);
}

unsigned spelling_count_edits(const char *from, size_t from_len, const char *to)
{
    unsigned rows[WORD_MAX + 1][WORD_MAX + 1];
    size_t to_len = strlen(to);

    if (from_len > WORD_MAX || to_len > WORD_MAX) {
        return UINT_MAX;
    }
    for (unsigned i = 0; i <= from_len; i++) {
        for (unsigned k = 0; k <= to_len; k++) {
            unsigned replaced;

            if (i == 0 || k == 0) {
                rows[i][k] = i + k;
                continue;
            }
            replaced = rows[i - 1][k - 1];
            if (!is_letter(from[i - 1], to[k - 1])) {
                replaced++;
            }
            rows[i][k] = MIN(rows[i - 1][k], rows[i][k - 1]) + 1;
            rows[i][k] = MIN(rows[i][k], replaced);
            if (i > 1 && k > 1 && is_letter(from[i - 1], to[k - 2]) &&
                is_letter(from[i - 2], to[k - 1])) {
                rows[i][k] = MIN(rows[i][k], rows[i - 2][k - 2] + 1);
            }
        }
    }
    return rows[from_len][to_len];
}

/* A short name is close to many unrelated ones: CALLSIGN_CI is no misspelling of CALLSIGN_CA. */
static unsigned tolerated_edits(const char *name)
{
    const size_t len = strlen(name) - strlen("CALLSIGN_");

    if (len <= 2) {
        return 0;
    }
    return len <= 6 ? 1 : 2;
}

/* Whether the variable is `name`, perhaps with a suffix such as _B or 2. With a suffix, the
 * singular counts too: a script may keep its replicas in CALLSIGN_ENDPOINT1 and the like. */
static bool is_intended(const char *entry, const char *name)
{
    const size_t len = strlen(name);

    if (name[len - 1] == 'S' && strncmp(entry, name, len - 1) == 0 &&
        strspn(entry + len - 1, "_0123456789") > 0) {
        return true;
    }
    return strncmp(entry, name, len) == 0 && strspn(entry + len, "=_0123456789") > 0;
}

/* A Service callsign-http gives each pod CALLSIGN_HTTP_PORT, which is close to CALLSIGN_HTTP_CERT.
 * Its other variables resemble none of ours. */
static bool is_of_kubernetes(const char *entry, size_t len)
{
    return memmem(entry, len + 1, "_PORT=", strlen("_PORT=")) != NULL;
}

const char *spelling_find_variable(const char *entry, const char *const *names)
{
    const size_t len = strcspn(entry, "=");
    const bool is_empty = entry[len] == '\0' || entry[len + 1] == '\0';
    const char *meant = NULL;
    unsigned fewest = UINT_MAX;

    /* Testing the first letter keeps the start fast in an environment with thousands of entries. */
    if (is_empty || !is_letter(entry[0], 'C') || is_of_kubernetes(entry, len)) {
        return NULL;
    }
    for (; *names != NULL; names++) {
        const unsigned edits = spelling_count_edits(entry, len, *names);

        if (edits > tolerated_edits(*names)) {
            continue;
        }
        if (is_intended(entry, *names)) {
            return NULL;
        }
        if (edits < fewest) {
            meant = *names;
            fewest = edits;
        }
    }
    return meant;
}
