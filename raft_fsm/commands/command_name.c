#include "raft_fsm/commands/command_name.h"

#include <string.h>

#include "base/utf8.h"

bool command_name_valid(const char *name, size_t len)
{
    return len >= 1 && len <= COMMAND_NAME_MAX && memchr(name, '\0', len) == NULL &&
           utf8_valid(name, len);
}
