#include "raft_fsm/registry/registry_singletons.h"

#include <string.h>

#include "raft_fsm/commands/command_node.h"
#include "raft_fsm/registry/registry_internal.h"

const struct singleton *registry_singletons_find(const struct registry *r, const struct entry *name)
{
    const struct record_key key = {name->env_id, name->name, name->name_len};

    return singletons_find(&r->singletons, &key);
}

/* The search for the lowest name in several trees. */
struct name_search {
    struct record_key from;
    bool skips_from;
    const struct record *lowest;
};

static bool on_name_sought(void *data, const struct record *record)
{
    struct name_search *search = data;
    const struct record_key name = record_key(record);

    if (search->skips_from && record_compare(&search->from, record) == 0) {
        return true;
    }
    if (search->lowest == NULL || record_compare(&name, search->lowest) < 0) {
        search->lowest = record;
    }
    return false;
}

bool registry_singletons_seek(const struct registry *r, const struct entry *from, bool skips_from,
                              bool only_paused, struct entry *ret_name)
{
    const char *name = from->name_len > 0 ? from->name : "";
    struct name_search search = {{from->env_id, name, from->name_len}, skips_from, NULL};

    registry_tree_walk(r->pauses.tree.root, &search.from, on_name_sought, &search);
    if (!only_paused) {
        registry_tree_walk(r->singletons.tree.root, &search.from, on_name_sought, &search);
        registry_tree_walk(r->singletons.unrecorded.root, &search.from, on_name_sought, &search);
    }
    if (search.lowest == NULL) {
        return false;
    }
    *ret_name = (struct entry){.env_id = search.lowest->env_id,
                               .name = search.lowest->name,
                               .name_len = search.lowest->name_len};
    return true;
}

bool registry_singletons_await(const struct registry *r, uint64_t node_id)
{
    return singletons_find_awaited(&r->singletons, node_id) != NULL;
}

const struct singleton_head *registry_singletons_head(const struct singleton *s)
{
    return &s->head;
}

struct singleton_holder registry_singletons_holder(const struct singleton *s, unsigned index)
{
    return singletons_holder(s, index);
}

struct singleton_operations registry_singletons_operations(const struct singleton *s)
{
    return singletons_operations(s);
}

uint64_t registry_singletons_count(const struct registry *r)
{
    return r->singletons.count;
}

uint64_t registry_singletons_bytes(const struct registry *r)
{
    return r->singletons.bytes;
}

/* --- Where a node runs. Records depend on this, so it is part of the format. --------- */

/* Returns HOST of "HOST:PORT" or "[HOST]:PORT". Any other address stands for its host. */
static struct singleton_text host_of_address(const char *address, size_t len)
{
    const char *colon = memrchr(address, ':', len);
    size_t host_len;

    if (colon == NULL) {
        return (struct singleton_text){address, len};
    }
    host_len = (size_t)(colon - address);
    if (host_len > 2 && address[0] == '[' && colon[-1] == ']') {
        return (struct singleton_text){address + 1, host_len - 2};
    }
    if (memchr(address, ':', host_len) != NULL || memchr(address, '/', len) != NULL) {
        return (struct singleton_text){address, len};
    }
    return (struct singleton_text){address, host_len};
}

static bool has_key(const struct command_attribute *a, const char *key)
{
    return a->key_len == strlen(key) && memcmp(a->key, key, a->key_len) == 0;
}

static bool has_attribute_value(const struct command_attribute *a, const char *value)
{
    return a->value_len == strlen(value) && memcmp(a->value, value, a->value_len) == 0;
}

static enum singleton_kind kind_of_role(const struct command_attribute *a)
{
    if (has_attribute_value(a, "service")) {
        return SINGLETON_SERVICE;
    }
    if (has_attribute_value(a, "job")) {
        return SINGLETON_JOB;
    }
    return SINGLETON_NO_KIND;
}

struct singleton_place registry_singletons_place(const struct node_info *node)
{
    struct singleton_place place = {.host = {"", 0}, .pid = {"", 0}};
    struct command_attribute a;
    size_t at = 0;

    while (command_node_next_attribute(node->attributes, node->attributes_len, &at, &a)) {
        if (has_key(&a, "callsign.host")) {
            place.host = (struct singleton_text){a.value, a.value_len};
        } else if (has_key(&a, "callsign.pid") && a.value_len <= SINGLETON_PID_MAX) {
            place.pid = (struct singleton_text){a.value, a.value_len};
        } else if (has_key(&a, "callsign.lead")) {
            place.is_declared = true;
        } else if (has_key(&a, "callsign.role")) {
            place.kind = kind_of_role(&a);
        } else if (has_key(&a, "callsign.parent")) {
            place.parent = (struct singleton_text){a.value, a.value_len};
        } else if (has_key(&a, "callsign.start")) {
            place.is_checked = has_attribute_value(&a, "checked");
        }
    }
    if (place.host.len == 0 && node->address_len > 0) {
        place.host = host_of_address(node->address, node->address_len);
    }
    if (place.host.len > SINGLETON_HOST_MAX) {
        place.host.len = 0;
    }
    return place;
}
