#include "base/holder_host.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/utf8.h"

bool holder_host_valid(const char *text)
{
    const size_t len = strlen(text);

    for (size_t i = 0; i < len; i++) {
        if (text[i] < '!' || text[i] > '~') {
            return false;
        }
    }
    return len > 0 && len <= HOLDER_HOST_MAX;
}

void holder_host_find(char *ret_host, size_t size)
{
    const char *given = getenv("CALLSIGN_HOLDER_HOST");

    if (given != NULL && holder_host_valid(given)) {
        (void)snprintf(ret_host, size, "%s", given);
        return;
    }
    memset(ret_host, 0, size);
    (void)gethostname(ret_host, size - 1);
    if (!utf8_valid(ret_host, strlen(ret_host))) {
        ret_host[0] = '\0';
    }
}

void holder_host_find_for_replica(char *ret_host, size_t size)
{
    const char *given = getenv("CALLSIGN_HOLDER_HOST");

    if (given != NULL && !holder_host_valid(given)) {
        ret_host[0] = '\0';
        return;
    }
    holder_host_find(ret_host, size);
}
