#include "raft_fsm/registry/registry_nesting.h"

#include <string.h>

#include "base/decimal.h"
#include "raft_fsm/commands/command_node.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_singletons.h"

/* Clients cut the attribute between two characters, so a cut one is at least this long. */
enum { CUT_BYTES_MIN = COMMAND_ATTRIBUTE_VALUE_MAX - 3 };

/* The search for the record of the lock in callsign.parent, which is "ENV_ID:TOKEN:NAME". */
struct parent_search {
    struct record_key name;
    uint64_t token;
    bool may_be_cut;
    unsigned names_left;
    const struct singleton *found;
};

/* Removes a number and the following colon from the beginning of the text. */
static bool take_parent_number(struct singleton_text *text, uint64_t *ret_number)
{
    const char *colon = memchr(text->at, ':', text->len);
    size_t len;

    if (colon == NULL) {
        return false;
    }
    len = (size_t)(colon - text->at);
    if (!decimal_parse(text->at, len, ret_number)) {
        return false;
    }
    *text = (struct singleton_text){colon + 1, text->len - len - 1};
    return true;
}

static bool matches_parent_name(const struct parent_search *search, const struct record *record)
{
    const struct record_key *name = &search->name;

    if (!search->may_be_cut) {
        return record_compare(name, record) == 0;
    }
    return record->env_id == name->env_id && record->name_len >= name->name_len &&
           memcmp(record->name, name->name, name->name_len) == 0;
}

static bool on_parent_sought(void *data, const struct record *record)
{
    struct parent_search *search = data;
    const struct singleton *s = singletons_of_record(record);

    if (!matches_parent_name(search, record)) {
        return false;
    }
    if (singletons_is_held(s) && singletons_holder(s, s->head.count - 1).token == search->token) {
        search->found = s;
        return false;
    }
    search->names_left--;
    return search->names_left > 0;
}

/* Returns the record whose present holder has the inherited lock and token, or NULL. */
static const struct singleton *find_parent_record(const struct registry *r,
                                                  struct singleton_text parent)
{
    struct parent_search search = {.may_be_cut = parent.len >= CUT_BYTES_MIN,
                                   .names_left = REGISTRY_NESTING_NAMES_MAX};

    if (parent.len == 0 || !take_parent_number(&parent, &search.name.env_id) ||
        !take_parent_number(&parent, &search.token)) {
        return NULL;
    }
    search.name.name = parent.at;
    search.name.name_len = parent.len;
    registry_tree_walk(r->singletons.tree.root, &search.name, on_parent_sought, &search);
    return search.found;
}

/* Returns the ticket of the record's present holder, or NULL if there is none, or it has lost the
 * lock or finished its work. `s` may be NULL. */
static const struct lock *find_working_ticket(const struct registry *r, const struct singleton *s)
{
    struct singleton_holder h;
    struct entry ticket;
    const struct lock *l;

    if (s == NULL || !singletons_is_held(s)) {
        return NULL;
    }
    h = singletons_holder(s, s->head.count - 1);
    if (h.work.finished_ms != 0) {
        return NULL; /* no drain waits for it */
    }
    ticket = (struct entry){
        s->head.env_id, s->head.name, s->head.name_len, {h.node_id, h.process_id, h.token}};
    l = registry_locks_find_own(r, &ticket);
    if (l == NULL || !lock_has_entry(l)) {
        return NULL;
    }
    return l;
}

/* The kind in a record may be that of an earlier holder, so this uses the ticket and the lease. */
static struct singleton_place find_ticket_place(const struct registry *r, const struct lock *l)
{
    struct singleton_place place = registry_recording_place(r, l->record.node_id);

    if (l->traits.role != SINGLETON_NO_KIND) {
        place.kind = l->traits.role;
    }
    return place;
}

bool registry_nesting_has_lease(const struct registry *r, const struct singleton_place *place)
{
    struct singleton_place reached = *place;

    if (place->host.len == 0 || !registry_has(r, FEATURE_NESTED_LOCKS)) {
        return false;
    }
    for (unsigned i = 0; i < REGISTRY_NESTING_DEPTH_MAX && reached.kind != SINGLETON_SERVICE; i++) {
        const struct lock *parent = find_working_ticket(r, find_parent_record(r, reached.parent));

        if (parent == NULL) {
            return false;
        }
        reached = find_ticket_place(r, parent);
        if (!singleton_text_equals(reached.host, place->host)) {
            return false;
        }
        if (reached.kind == SINGLETON_JOB) {
            return true;
        }
    }
    return false;
}

bool registry_nesting_has_holder(const struct registry *r, const struct entry *name)
{
    const struct lock *l = find_working_ticket(r, registry_singletons_find(r, name));
    struct singleton_place place;

    if (l == NULL) {
        return false;
    }
    place = find_ticket_place(r, l);
    return registry_nesting_has_lease(r, &place);
}
