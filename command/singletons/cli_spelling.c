#include "command/singletons/cli_spelling.h"

#include <string.h>
#include <strings.h>
#include <sys/param.h>

bool cli_spelling_is_similar(const char *a, const char *b)
{
    const size_t len = MIN(strlen(a), strlen(b));

    if (len == 0 || strncasecmp(a, b, len) != 0) {
        return false;
    }
    return a[len] == b[len] || a[len] == '.' || b[len] == '.';
}
