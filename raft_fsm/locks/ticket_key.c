#include "raft_fsm/locks/ticket_key.h"

#include <string.h>

#include "base/check.h"

enum { SEPARATOR = 0xff, NUMBER_BYTES = TICKET_KEY_SUFFIX_BYTES - 1 };

struct record_key ticket_key_make(const struct record_key *name, uint64_t number,
                                  char bytes[TICKET_KEY_BYTES_MAX])
{
    size_t n = name->name_len;

    CHECK(n <= COMMAND_NAME_MAX);
    memcpy(bytes, name->name, n);
    bytes[n++] = (char)SEPARATOR;
    for (unsigned i = 0; i < NUMBER_BYTES; i++) {
        bytes[n++] = (char)(0x80 | (number >> 7 * (NUMBER_BYTES - 1 - i) & 0x7f));
    }
    return (struct record_key){name->env_id, bytes, n};
}

bool ticket_key_is_on(const struct record *r, const struct record_key *name)
{
    return r->env_id == name->env_id && r->name_len == name->name_len + TICKET_KEY_SUFFIX_BYTES &&
           (unsigned char)r->name[name->name_len] == SEPARATOR &&
           memcmp(r->name, name->name, name->name_len) == 0;
}
