#include "raft_fsm/locks/pauses.h"

#include <string.h>

#include "raft_fsm/commands/command_name.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/registry_heap.h"
#include "raft_fsm/table/siphash.h"
#include "raft_fsm/table/slab.h"

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign pauses";

struct stored_pause {
    uint64_t birth;               /* must be first (registry_heap.h) */
    struct singleton_pause terms; /* its strings point into this object */
    char by[SINGLETON_BY_MAX];
    char reason[SINGLETON_REASON_MAX];
    struct record record; /* last, because the name follows */
};

_Static_assert(sizeof(struct stored_pause) + COMMAND_NAME_MAX <= SLAB_OBJECT_MAX,
               "a pause fits the slab");

void pauses_init(struct pauses *t, struct registry_heap *heap)
{
    *t = (struct pauses){.count = 0};
    registry_tree_init(&t->tree, heap);
}

const struct singleton_pause *pauses_of_record(const struct record *r)
{
    const struct stored_pause *stored = LIST_ENTRY((uintptr_t)r, struct stored_pause, record);

    return &stored->terms;
}

const struct singleton_pause *pauses_find(const struct pauses *t, const struct record_key *name)
{
    const struct record *found;

    if (t->count == 0) {
        return NULL;
    }
    found = registry_tree_first(&t->tree, name);
    if (found == NULL || record_compare(name, found) != 0) {
        return NULL;
    }
    return pauses_of_record(found);
}

const struct singleton_pause *pauses_first(const struct pauses *t, const struct record_key *from)
{
    const struct record *found = registry_tree_first(&t->tree, from);

    return found != NULL ? pauses_of_record(found) : NULL;
}

const struct singleton_pause *pauses_next(const struct pauses *t, const struct singleton_pause *p)
{
    char successor[COMMAND_NAME_MAX + 1];

    memcpy(successor, p->name, p->name_len);
    successor[p->name_len] = '\0';
    return pauses_first(t, &(struct record_key){p->env_id, successor, p->name_len + 1});
}

struct pauses_share {
    uint64_t env_id;
    uint64_t count;
};

static bool on_pause_counted(void *data, const struct record *r)
{
    struct pauses_share *share = data;

    if (r->env_id != share->env_id) {
        return false;
    }
    share->count++;
    return true;
}

bool pauses_fit(const struct pauses *t, uint64_t env_id)
{
    struct pauses_share share = {.env_id = env_id};

    if (t->count >= PAUSES_MAX) {
        return false;
    }
    registry_tree_walk(t->tree.root, &(struct record_key){env_id, "", 0}, on_pause_counted, &share);
    return share.count < PAUSES_SHARE * (PAUSES_MAX - t->count);
}

static uint64_t mix_pause(const struct singleton_pause *p)
{
    const uint64_t by = siphash_1_3(digest_key, NULL, 0, p->by.at, p->by.len);
    const uint64_t reason = siphash_1_3(digest_key, NULL, 0, p->reason.at, p->reason.len);
    const uint64_t words[] = {p->env_id, p->time_ms, by, reason};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], p->name, p->name_len);
}

static struct singleton_text copy_text(char *to, struct singleton_text text)
{
    if (text.len > 0) {
        memcpy(to, text.at, text.len);
    }
    return (struct singleton_text){to, text.len};
}

void pauses_set(struct pauses *t, const struct singleton_pause *p, uint64_t birth)
{
    const size_t size = offsetof(struct stored_pause, record) + record_bytes(p->name_len);
    struct stored_pause *made = registry_heap_alloc(t->tree.heap, size);
    const struct record_key name = pauses_name(p);

    made->birth = birth;
    made->terms = *p;
    made->terms.name = memcpy(made->record.name, p->name, p->name_len);
    made->terms.by = copy_text(made->by, p->by);
    made->terms.reason = copy_text(made->reason, p->reason);
    made->record.revision = birth;
    made->record.env_id = p->env_id;
    made->record.name_len = (uint16_t)p->name_len;
    if (pauses_find(t, &name) != NULL) {
        pauses_remove(t, &name, birth);
    }
    registry_tree_insert(&t->tree, &made->record);
    t->digest += mix_pause(&made->terms);
    t->count++;
}

void pauses_remove(struct pauses *t, const struct record_key *name, uint64_t birth)
{
    struct record *removed = registry_tree_remove(&t->tree, name, birth);

    t->digest -= mix_pause(pauses_of_record(removed));
    t->count--;
    registry_heap_retire(t->tree.heap, LIST_ENTRY(removed, struct stored_pause, record));
}

enum err pauses_read(struct pauses *t, struct cursor *in)
{
    const struct record *last = registry_tree_last(&t->tree);
    struct singleton_pause p = {0};
    struct record_key name;

    command_code_pause(codec_reader(in), &p);
    if (in->bad || !command_pause_valid(&p) || t->count >= PAUSES_RESTORED_MAX) {
        return ERR_MALFORMED;
    }
    name = pauses_name(&p);
    if (last != NULL && record_compare(&name, last) <= 0) {
        return ERR_MALFORMED;
    }
    pauses_set(t, &p, 0);
    return ERR_OK;
}

void pauses_merge(struct pauses *t, const struct pauses *from)
{
    const struct singleton_pause *p = pauses_first(from, NULL);

    for (; p != NULL; p = pauses_next(from, p)) {
        pauses_set(t, p, 0);
    }
}

void pauses_verify(const struct pauses *t, struct findings *f)
{
    const struct singleton_pause *p = pauses_first(t, NULL);
    uint64_t count = 0, digest = 0;

    findings_expect(f, registry_tree_is_valid(&t->tree), "pauses: the tree is in order");
    for (; p != NULL && count <= t->count; p = pauses_next(t, p)) {
        digest += mix_pause(p);
        count++;
    }
    findings_expect(f, count == t->count && digest == t->digest,
                    "pauses: count and digest match the table");
}
