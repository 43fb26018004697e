#include "raft_fsm/values/values_range.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/values/values.h"
#include "raft_fsm/values/values_link.h"

enum { REMOVALS_MIN = 64 }; /* the first capacity of the array */

_Static_assert((int)COMMAND_LINK_MAX == (int)VALUES_LINK_MAX, "lists take the same links");

struct range_search {
    const struct values *table;
    const struct command *op;
    bool collects;     /* fills range.removals */
    unsigned capacity; /* of range.removals */
    struct values_range range;
};

static unsigned visits_max(const struct command *op)
{
    if (op->range.limit != 0) {
        return (unsigned)op->range.limit;
    }
    return COMMAND_RANGE_MAX + 1;
}

/* Returns the higher one of the prefix and `from`. */
static struct record_key first_key(const struct command *op)
{
    const struct record_key prefix = {op->env_id, op->name, op->name_len};
    const struct record_key from = {op->env_id, op->range.from, op->range.from_len};
    const int order = memcmp(from.name, prefix.name, MIN(from.name_len, prefix.name_len));

    if (order > 0 || (order == 0 && from.name_len > prefix.name_len)) {
        return from;
    }
    return prefix;
}

static bool is_under_prefix(const struct command *op, const struct record *r)
{
    if (r->env_id != op->env_id || r->name_len < op->name_len) {
        return false;
    }
    return memcmp(r->name, op->name, op->name_len) == 0;
}

static void collect_removal(struct range_search *s, const struct record *r)
{
    const struct command_range *terms = &s->op->range;
    const struct record_key key = record_key(r);
    struct values_range *range = &s->range;

    if (terms->link_len > 0 && values_link_exists(s->table, &key, terms->link, terms->link_len)) {
        return;
    }
    if (range->removals_count == s->capacity) {
        s->capacity = MAX(2 * s->capacity, REMOVALS_MIN);
        range->removals = mem_resize(range->removals, s->capacity, sizeof(const struct record *));
    }
    range->removals[range->removals_count++] = r;
    range->removals_cost += values_cost(r->name_len, values_of_record(r).size);
}

static bool on_range_value(void *data, const struct record *r)
{
    struct range_search *s = data;

    if (!is_under_prefix(s->op, r)) {
        return false;
    }
    s->range.covered++;
    s->range.max_revision = MAX(s->range.max_revision, r->revision);
    if (s->collects) {
        collect_removal(s, r);
    }
    return s->range.covered < visits_max(s->op);
}

static struct values_range search_range(const struct values *t, const struct command *op,
                                        bool collects)
{
    const struct record_key first = first_key(op);
    struct range_search s = {.table = t, .op = op, .collects = collects};

    registry_tree_walk(t->tree.root, &first, on_range_value, &s);
    return s.range;
}

void values_range_init(struct values_range *range, const struct values *t, const struct command *op)
{
    CHECK(command_is_of_prefix(op->op));
    *range = search_range(t, op, op->op == COMMAND_UNSET_PREFIX);
}

void values_range_fini(struct values_range *range)
{
    free(range->removals);
}

static int compare_removal(const void *key, const void *slot)
{
    const struct record *const *removal = slot;

    return record_compare(key, *removal);
}

bool values_range_removes(const struct values_range *range, const struct record_key *key)
{
    if (range->removals_count == 0) {
        return false;
    }
    return bsearch(key, range->removals, range->removals_count, sizeof(const struct record *),
                   compare_removal) != NULL;
}

/* Goes backwards, because removing the first record of a leaf also changes the nodes above it. */
void values_range_unset(const struct values_range *range, struct values *t, uint64_t revision)
{
    for (unsigned i = range->removals_count; i > 0; i--) {
        const struct record_key key = record_key(range->removals[i - 1]);

        values_unset(t, &key, revision);
    }
}

unsigned values_range_estimate(const struct values *t, const struct command *c, unsigned added)
{
    unsigned visits = 0;
    struct command op;
    size_t at = 0;

    CHECK(c->op == COMMAND_VALUES);
    while (at < c->ops.len && visits < COMMAND_RANGES_MAX) {
        command_ops_next(&c->ops, &at, &op);
        if (command_is_of_prefix(op.op)) {
            const unsigned present = search_range(t, &op, false).covered;

            visits += MIN(present + added, visits_max(&op));
        }
    }
    return visits;
}
