#include "model_spare.h"

#include "base/check.h"
#include "base/mem.h"
#include "world.h"

bool model_spare_covers(const struct command *c)
{
    const bool is_of_lease = c->op == COMMAND_NODE_UP || c->op == COMMAND_NODE_DOWN;

    return is_of_lease && c->node_id >= MODEL_SPARE_FIRST_ID;
}

static bool is_forgotten_before(const struct model_spare_lease *a,
                                const struct model_spare_lease *b)
{
    if (a->is_spare != b->is_spare) {
        return a->is_spare;
    }
    return a->ended < b->ended;
}

static void forget_lease(struct history *h)
{
    struct model_spare_lease *first = NULL;

    for (unsigned i = 0; i < MODEL_SPARE_IDS; i++) {
        struct model_spare_lease *l = &h->spare.rows[i];

        if (l->ended != 0 && (first == NULL || is_forgotten_before(l, first))) {
            first = l;
        }
    }
    CHECK(first != NULL);
    h->world->seen[SEEN_SPARE_FORGOTTEN] += first->is_spare;
    first->ended = 0;
    h->spare.known--;
}

static struct verdict grant_lease(struct history *h, struct model_spare_lease *l,
                                  const struct command *c)
{
    const struct command_node *terms = &c->node;
    /* These nodes have no other attribute than callsign.spare. */
    const bool is_spare = terms->ttl_ms > COMMAND_TTL_MAX_MS || terms->attributes_len > 0;
    const unsigned running_max = is_spare ? MODEL_SPARE_RUNNING_MAX : MODEL_SPARE_KNOWN_MAX;
    const bool begins = !l->is_up;
    struct model_spare *m = &h->spare;
    const unsigned client = begins ? c->context.name_len : l->client;
    const unsigned needed = (m->running_of[client] + 1) * (is_spare ? 16 : 1);
    const bool needs_reserve = begins && m->running >= running_max;
    const bool is_new = begins && l->ended == 0;

    if (needs_reserve && needed > MODEL_SPARE_PLACES - m->running) {
        h->world->seen[SEEN_SPARE_REFUSED] += is_spare;
        return (struct verdict){.err = ERR_TOO_MANY_NODES};
    }
    m->running += begins;
    m->running_of[client] += begins;
    m->from_reserve += needs_reserve;
    m->known += is_new;
    *l = (struct model_spare_lease){.is_up = true, .is_spare = is_spare, .client = client};
    if (is_new && m->known > MODEL_SPARE_KNOWN_MAX && m->known > m->running) {
        forget_lease(h);
    }
    return (struct verdict){.created = begins, .changed = true};
}

static struct verdict revoke_lease(struct history *h, struct model_spare_lease *l)
{
    if (!l->is_up) {
        return (struct verdict){.err = l->ended != 0 ? ERR_OK : ERR_NODE_NOT_FOUND};
    }
    l->is_up = false;
    l->ended = h->revision + 1;
    h->spare.running--;
    h->spare.running_of[l->client]--;
    return (struct verdict){.changed = true};
}

static bool intrudes(const struct command *c, const struct model_spare_lease *l)
{
    return c->context.own_leases && l->is_up && l->client != c->context.name_len;
}

struct verdict model_spare_apply(struct history *h, const struct command *c)
{
    const uint64_t index = c->node_id - MODEL_SPARE_FIRST_ID;
    struct verdict v;

    CHECK(index < MODEL_SPARE_IDS);
    if (h->spare.rows == NULL) {
        h->spare.rows = mem_zalloc(MODEL_SPARE_IDS, sizeof *h->spare.rows);
    }
    if (intrudes(c, &h->spare.rows[index])) {
        h->spare.forbidden++;
        v = (struct verdict){.err = ERR_FORBIDDEN};
    } else if (c->op == COMMAND_NODE_UP) {
        v = grant_lease(h, &h->spare.rows[index], c);
    } else {
        v = revoke_lease(h, &h->spare.rows[index]);
    }
    h->revision += v.changed;
    v.revision = h->revision;
    return v;
}
