#include "raft_fsm/values/values_link.h"

#include <string.h>

#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/values/values.h"

bool values_link_exists(const struct values *t, const struct record_key *key, const char *link,
                        size_t link_len)
{
    char text[COMMAND_NAME_MAX + VALUES_LINK_MAX];
    const struct record_key start = {key->env_id, text, key->name_len + link_len};
    const struct record *next;

    CHECK(key->name_len <= COMMAND_NAME_MAX);
    CHECK(link_len >= 1 && link_len <= VALUES_LINK_MAX);
    if (memmem(key->name, key->name_len, link, link_len) != NULL) {
        return true;
    }
    memcpy(text, key->name, key->name_len);
    memcpy(text + key->name_len, link, link_len);
    next = registry_tree_first(&t->tree, &start);
    if (next == NULL || next->env_id != key->env_id || next->name_len < start.name_len) {
        return false;
    }
    return memcmp(next->name, text, start.name_len) == 0;
}
