/*
 * A record has a fixed size and points to its holders, which never change. So the cost of a change
 * does not depend on the number of holders.
 *
 * The key in each index is a group, a class, a number, and the name with its environment:
 *
 *   index        has                          group         class      number
 *   by_rank      each record                  environment   its class  the time of its rank
 *   by_expiry    each free record             0             0          when it expires
 *   unreported   holders, see awaits_report   node          0          the inverted token
 *   awaited      holders, see awaits_sign     node          0          the token
 */
#include "raft_fsm/locks/singletons.h"

#include <endian.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "raft_fsm/commands/command_name.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/registry_heap.h"
#include "raft_fsm/table/siphash.h"
#include "raft_fsm/table/slab.h"

enum {
    MS_PER_DAY = 24 * 60 * 60 * 1000,
    NAME_COPIES = 3, /* in the record, in by_rank and in by_expiry */
    KEY_NUMBER_AT = 1,
    KEY_ENV_AT = 9,
    KEY_NAME_AT = 17,
};

/* The birth of objects that no view sees, so that they are never copied. */
static const uint64_t unseen_birth = UINT64_MAX;

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign single";

/* A holder, or all operations of a record. */
struct packed_part {
    uint64_t birth; /* must be first (registry_heap.h) */
    uint64_t digest;
    uint32_t folded;
    uint16_t charge;
    uint16_t len;
    uint8_t kind;
    uint8_t cause;
    bool has_end;
    bool awaits_report;
    bool awaits_sign;
    bool is_followed;
    uint8_t bytes[]; /* command_code_holder() or command_code_operations() */
};

_Static_assert(sizeof(struct singleton) + COMMAND_NAME_MAX <= SLAB_OBJECT_MAX &&
                   sizeof(struct packed_part) + SINGLETON_OPERATIONS_BYTES_MAX <= SLAB_OBJECT_MAX,
               "a record and its parts fit the slab");

/* The position of a record in an index. */
struct singleton_position {
    uint64_t group;
    uint8_t class;
    uint64_t number;
    const struct singleton_head *head;
};

void singletons_init(struct singletons *t, struct registry_heap *heap, const uint8_t hash_key[16])
{
    *t = (struct singletons){.heap = heap, .expiry_ms = UINT64_MAX};
    registry_tree_init(&t->tree, heap);
    registry_hash_init(&t->hash, hash_key);
    registry_tree_init(&t->by_rank, heap);
    registry_tree_init(&t->by_expiry, heap);
    registry_tree_init(&t->unreported, heap);
    registry_tree_init(&t->awaited, heap);
    registry_tree_init(&t->unrecorded, heap);
    list_init(&t->edited);
    shares_init(&t->shares, hash_key);
    buf_init(&t->scratch, MAX(SINGLETON_HOLDER_BYTES_MAX, SINGLETON_OPERATIONS_BYTES_MAX));
}

void singletons_fini(struct singletons *t)
{
    registry_hash_fini(&t->hash);
    shares_fini(&t->shares);
    buf_fini(&t->scratch);
}

struct singleton *singletons_find(const struct singletons *t, const struct record_key *name)
{
    const struct record *found;

    if (t->count == 0) {
        return NULL;
    }
    found = registry_hash_find(&t->hash, registry_hash_value(&t->hash, name), name);
    return found != NULL ? singletons_of_record(found) : NULL;
}

/* --- Indexes ----------------------------------------------------------------------- */

static struct record_key make_index_key(struct singleton_position p, char *bytes)
{
    const uint64_t number = htobe64(p.number);
    const uint64_t env_id = htobe64(p.head->env_id);

    bytes[0] = (char)p.class;
    memcpy(bytes + KEY_NUMBER_AT, &number, sizeof number);
    memcpy(bytes + KEY_ENV_AT, &env_id, sizeof env_id);
    memcpy(bytes + KEY_NAME_AT, p.head->name, p.head->name_len);
    return (struct record_key){p.group, bytes, KEY_NAME_AT + p.head->name_len};
}

static void add_position(struct registry_tree *index, struct singleton_position p)
{
    const size_t len = KEY_NAME_AT + p.head->name_len;
    struct record *made = registry_heap_alloc(index->heap, record_bytes(len));

    made->revision = unseen_birth;
    made->env_id = p.group;
    made->name_len = (uint16_t)len;
    make_index_key(p, made->name);
    registry_tree_insert(index, made);
}

static void remove_position(struct registry_tree *index, struct singleton_position p)
{
    char bytes[KEY_NAME_AT + COMMAND_NAME_MAX];
    const struct record_key key = make_index_key(p, bytes);
    struct record *removed = registry_tree_remove(index, &key, unseen_birth);

    registry_heap_retire(index->heap, removed);
}

static struct singleton *find_indexed(const struct singletons *t, const struct record *key)
{
    struct record_key name = {0, key->name + KEY_NAME_AT, (size_t)key->name_len - KEY_NAME_AT};
    struct singleton *s;

    memcpy(&name.env_id, key->name + KEY_ENV_AT, sizeof name.env_id);
    name.env_id = be64toh(name.env_id);
    s = singletons_find(t, &name);
    CHECK(s != NULL);
    return s;
}

static struct singleton *find_first(const struct singletons *t, const struct registry_tree *index,
                                    uint64_t group)
{
    const struct record *first = registry_tree_first(index, &(struct record_key){group, "", 0});

    if (first == NULL || first->env_id != group) {
        return NULL;
    }
    return find_indexed(t, first);
}

static struct singleton_position rank_position(const struct singleton *s)
{
    return (struct singleton_position){s->head.env_id, (uint8_t)s->settled_rank.class,
                                       s->settled_rank.time_ms, &s->head};
}

static struct singleton_position expiry_position(const struct singleton *s)
{
    uint64_t days = SINGLETONS_DECLARED_DAYS;

    if (s->settled_rank.class == SINGLETON_FREE_UNDECLARED) {
        days = SINGLETONS_UNDECLARED_DAYS;
    }
    return (struct singleton_position){0, 0, s->settled_rank.time_ms + days * MS_PER_DAY, &s->head};
}

static struct singleton_position holder_position(const struct singleton *s,
                                                 const struct singleton_holder *h)
{
    return (struct singleton_position){h->node_id, 0, ~h->token, &s->head};
}

static struct singleton_position awaited_position(const struct singleton *s,
                                                  const struct singleton_holder *h)
{
    return (struct singleton_position){h->node_id, 0, h->token, &s->head};
}

struct singleton *singletons_find_awaited(const struct singletons *t, uint64_t node_id)
{
    if (t->awaited_count == 0) {
        return NULL;
    }
    return find_first(t, &t->awaited, node_id);
}

/* --- Names without a record. `process_id` has the token of the holder. ---------------- */

bool singletons_remove_unrecorded(struct singletons *t, const struct record_key *name,
                                  uint64_t token)
{
    const struct record *found;
    struct record *removed;

    if (t->unrecorded_count == 0) {
        return false;
    }
    found = registry_tree_first(&t->unrecorded, name);
    if (found == NULL || record_compare(name, found) != 0 || found->process_id > token) {
        return false;
    }
    removed = registry_tree_remove(&t->unrecorded, name, unseen_birth);
    registry_heap_retire(t->heap, removed);
    t->unrecorded_count--;
    return true;
}

void singletons_add_unrecorded(struct singletons *t, const struct record_key *name, uint64_t token)
{
    struct record *made = registry_heap_alloc(t->heap, record_bytes(name->name_len));

    singletons_remove_unrecorded(t, name, UINT64_MAX);
    made->revision = unseen_birth;
    made->env_id = name->env_id;
    made->process_id = token;
    made->name_len = (uint16_t)name->name_len;
    memcpy(made->name, name->name, name->name_len);
    registry_tree_insert(&t->unrecorded, made);
    t->unrecorded_count++;
}

/* --- Holders ----------------------------------------------------------------------- */

/* Whether a late deletion of the node may bring a report. */
static bool awaits_report(const struct singleton_holder *h)
{
    const enum singleton_cause cause = h->loss.cause;

    if (!h->is_declared || singleton_report_any(&h->report)) {
        return false;
    }
    return cause == SINGLETON_LEASE_EXPIRED || cause == SINGLETON_NEW_INCARNATION ||
           cause == SINGLETON_NODE_DELETED;
}

/* Whether a sign of life of the node would begin its work. */
static bool awaits_sign(const struct singleton_holder *h)
{
    return h->work.is_awaited && h->work.begun_ms == 0 && h->loss.cause == SINGLETON_NO_CAUSE;
}

static uint16_t charge_holder(const struct singleton *s, const struct singleton_holder *h)
{
    size_t bytes = SINGLETONS_HOLDER_BYTES;

    bytes += h->host.len + h->pid.len + h->by.len + h->report.reason.len + h->pause_reason.len;
    if (awaits_report(h) || awaits_sign(h)) {
        bytes += s->head.name_len;
    }
    return (uint16_t)bytes;
}

struct singleton_holder singletons_holder(const struct singleton *s, unsigned index)
{
    struct singleton_holder h = {0};
    struct cursor in;

    CHECK(index < s->head.count);
    cursor_init(&in, s->holders[index]->bytes, s->holders[index]->len);
    command_code_holder(codec_reader(&in), &h);
    return h;
}

void singletons_unpack(const struct singleton *s, struct singleton_item *ret_item)
{
    ret_item->head = s->head;
    ret_item->operations = singletons_operations(s);
    for (unsigned i = 0; i < s->head.count; i++) {
        ret_item->holders[i] = singletons_holder(s, i);
    }
}

enum singleton_cause singletons_cause(const struct singleton *s, unsigned index)
{
    CHECK(index < s->head.count);
    return (enum singleton_cause)s->holders[index]->cause;
}

enum singleton_kind singletons_kind(const struct singleton *s)
{
    if (s->head.count == 0) {
        return SINGLETON_NO_KIND;
    }
    return (enum singleton_kind)s->holders[s->head.count - 1]->kind;
}

bool singletons_is_held(const struct singleton *s)
{
    return s->head.count > 0 && !s->holders[s->head.count - 1]->has_end;
}

static struct packed_part *pack_scratch(struct singletons *t, uint16_t charge)
{
    struct packed_part *p;

    CHECK(!t->scratch.overflow);
    p = registry_heap_alloc(t->heap, offsetof(struct packed_part, bytes) + t->scratch.len);
    p->birth = t->birth;
    p->digest = siphash_1_3(digest_key, NULL, 0, t->scratch.data, t->scratch.len);
    p->charge = charge;
    p->len = (uint16_t)t->scratch.len;
    memcpy(p->bytes, t->scratch.data, p->len);
    return p;
}

static struct packed_part *pack_holder(struct singletons *t, const struct singleton *s,
                                       struct singleton_holder h)
{
    struct packed_part *p;

    buf_reset(&t->scratch);
    command_code_holder(codec_writer(&t->scratch), &h);
    p = pack_scratch(t, charge_holder(s, &h));
    p->folded = h.work.folded;
    p->kind = (uint8_t)h.work.kind;
    p->cause = (uint8_t)h.loss.cause;
    p->has_end = h.end_ms != 0;
    p->awaits_report = awaits_report(&h);
    p->awaits_sign = awaits_sign(&h);
    p->is_followed = h.work.kind != SINGLETON_NO_KIND || h.work.is_checked || h.work.is_awaited;
    return p;
}

/* Leaves `s` unchanged, because a view may see it. */
static void retire_holder(struct singletons *t, const struct singleton *s, unsigned index)
{
    if (s->holders[index]->awaits_report) {
        const struct singleton_holder h = singletons_holder(s, index);

        remove_position(&t->unreported, holder_position(s, &h));
    }
    if (s->holders[index]->awaits_sign) {
        const struct singleton_holder h = singletons_holder(s, index);

        remove_position(&t->awaited, awaited_position(s, &h));
        t->awaited_count--;
    }
    registry_heap_retire(t->heap, s->holders[index]);
}

static void subtract_holder(struct singletons *t, struct singleton *s, unsigned index)
{
    s->bytes -= s->holders[index]->charge;
    s->parts_digest -= s->holders[index]->digest;
    retire_holder(t, s, index);
}

static void drop_oldest_holder(struct singletons *t, struct singleton *s)
{
    s->head.omitted += (uint64_t)s->holders[0]->folded + 1;
    subtract_holder(t, s, 0);
    s->head.count--;
    memmove(s->holders, s->holders + 1, s->head.count * sizeof(void *));
}

void singletons_set(struct singletons *t, struct singleton *s, unsigned index,
                    const struct singleton_holder *h)
{
    struct packed_part *p = pack_holder(t, s, *h);

    CHECK(list_linked(&s->record.link));
    if (index < s->head.count) {
        subtract_holder(t, s, index);
    }
    s->holders[index] = p;
    s->bytes += p->charge;
    s->parts_digest += p->digest;
    if (p->awaits_sign) {
        add_position(&t->awaited, awaited_position(s, h));
        t->awaited_count++;
    }
    if (p->awaits_report) {
        add_position(&t->unreported, holder_position(s, h));
    }
}

void singletons_push(struct singletons *t, struct singleton *s, const struct singleton_holder *h)
{
    if (s->head.count == SINGLETON_HOLDERS_MAX) {
        drop_oldest_holder(t, s);
    }
    singletons_set(t, s, s->head.count, h);
    s->head.count++;
}

void singletons_fold(struct singletons *t, struct singleton *s, const struct singleton_holder *h)
{
    const unsigned last = s->head.count - 1;

    CHECK(s->head.count >= 2);
    singletons_set(t, s, last, h);
    subtract_holder(t, s, last - 1);
    s->holders[last - 1] = s->holders[last];
    s->head.count--;
}

void singletons_pop(struct singletons *t, struct singleton *s)
{
    CHECK(list_linked(&s->record.link));
    CHECK(s->head.count > 0);
    subtract_holder(t, s, s->head.count - 1);
    s->head.count--;
}

void singletons_trim(struct singletons *t, struct singleton *s)
{
    CHECK(list_linked(&s->record.link));
    while (s->head.count > 1) {
        drop_oldest_holder(t, s);
    }
}

struct unreported_search {
    const struct singletons *table;
    uint64_t node_id;
    struct singleton **found;
    unsigned count;
    unsigned visited;
};

static bool on_unreported(void *data, const struct record *key)
{
    struct unreported_search *search = data;
    struct singleton *s;

    if (key->env_id != search->node_id || search->visited == SINGLETONS_UNREPORTED_MAX) {
        return false;
    }
    search->visited++;
    s = find_indexed(search->table, key);
    for (unsigned i = 0; i < search->count; i++) {
        if (search->found[i] == s) {
            return true;
        }
    }
    search->found[search->count++] = s;
    return true;
}

unsigned singletons_find_unreported(const struct singletons *t, uint64_t node_id,
                                    struct singleton *ret_records[SINGLETONS_UNREPORTED_MAX])
{
    struct unreported_search search = {.table = t, .node_id = node_id, .found = ret_records};
    const struct record_key from = {node_id, "", 0};

    registry_tree_walk(t->unreported.root, &from, on_unreported, &search);
    return search.count;
}

/* --- Operations -------------------------------------------------------------------- */

struct singleton_operations singletons_operations(const struct singleton *s)
{
    struct singleton_operations ops = {0};
    struct cursor in;

    if (s->operations != NULL) {
        cursor_init(&in, s->operations->bytes, s->operations->len);
        command_code_operations(codec_reader(&in), &ops);
    }
    return ops;
}

void singletons_set_operations(struct singletons *t, struct singleton *s,
                               const struct singleton_operations *ops)
{
    struct packed_part *old = s->operations;

    CHECK(list_linked(&s->record.link));
    s->operations = NULL;
    if (ops->count > 0) {
        struct singleton_operations coded = *ops;

        buf_reset(&t->scratch);
        command_code_operations(codec_writer(&t->scratch), &coded);
        s->operations = pack_scratch(t, (uint16_t)t->scratch.len);
        s->bytes += s->operations->charge;
        s->parts_digest += s->operations->digest;
    }
    if (old != NULL) {
        s->bytes -= old->charge;
        s->parts_digest -= old->digest;
        registry_heap_retire(t->heap, old);
    }
}

/* --- Records ----------------------------------------------------------------------- */

static uint32_t charge_head(const struct singleton_head *head)
{
    return (uint32_t)(SINGLETONS_RECORD_BYTES + NAME_COPIES * head->name_len);
}

static uint64_t mix_singleton(const struct singleton *s)
{
    const struct singleton_head *h = &s->head;
    const uint64_t words[] = {h->env_id,  h->since_ms, h->last_success_ms, h->last_failure_ms,
                              h->used_ms, h->omitted,  h->is_declared,     s->parts_digest};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], h->name, h->name_len);
}

static struct singleton_rank rank_of(const struct singleton *s)
{
    const struct singleton_head *h = &s->head;

    if (singletons_is_held(s) && s->holders[h->count - 1]->is_followed) {
        if (h->count > 1) {
            return (struct singleton_rank){SINGLETON_FOLLOWED_WITH_FORMERS, h->since_ms};
        }
        return (struct singleton_rank){SINGLETON_FOLLOWED, ~h->since_ms};
    }
    if (singletons_is_held(s)) {
        if (h->count > 1) {
            return (struct singleton_rank){SINGLETON_HELD_WITH_FORMERS, h->since_ms};
        }
        /* The newest goes first, so that many new locks cannot hide a running service. */
        return (struct singleton_rank){SINGLETON_HELD, ~h->since_ms};
    }
    if (!h->is_declared) {
        return (struct singleton_rank){SINGLETON_FREE_UNDECLARED, h->used_ms};
    }
    if (h->count + h->omitted <= 1) {
        return (struct singleton_rank){SINGLETON_FREE_ONCE, h->used_ms};
    }
    return (struct singleton_rank){SINGLETON_FREE, h->used_ms};
}

static bool has_rank(const struct singleton *s, struct singleton_rank rank)
{
    return s->settled_rank.class == rank.class && s->settled_rank.time_ms == rank.time_ms;
}

static bool can_expire(struct singleton_rank rank)
{
    return rank.class != SINGLETON_UNRANKED && rank.class <= SINGLETON_FREE;
}

static void remove_rank(struct singletons *t, const struct singleton *s)
{
    if (s->settled_rank.class != SINGLETON_UNRANKED) {
        remove_position(&t->by_rank, rank_position(s));
    }
    if (can_expire(s->settled_rank)) {
        remove_position(&t->by_expiry, expiry_position(s));
    }
}

static void update_rank(struct singletons *t, struct singleton *s)
{
    const struct singleton_rank rank = rank_of(s);

    if (has_rank(s, rank)) {
        return;
    }
    remove_rank(t, s);
    s->settled_rank = rank;
    add_position(&t->by_rank, rank_position(s));
    if (can_expire(rank)) {
        const struct singleton_position expiry = expiry_position(s);

        add_position(&t->by_expiry, expiry);
        t->expiry_ms = MIN(t->expiry_ms, expiry.number);
    }
}

/* Charges `bytes` for the record instead of its settled bytes. */
static void recharge(struct singletons *t, const struct singleton *s, uint64_t bytes)
{
    const uint64_t change = bytes - s->settled_bytes;
    struct share share;

    if (change == 0) {
        return;
    }
    share = shares_of(&t->shares, s->head.env_id);
    share.count += change;
    share.oldest = s->head.env_id; /* decides between equal shares */
    shares_set(&t->shares, &share);
    t->bytes += change;
}

static void settle_record(struct singletons *t, struct singleton *s)
{
    const uint64_t digest = mix_singleton(s);

    list_remove(&s->record.link);
    t->digest += digest - s->settled_digest;
    s->settled_digest = digest;
    recharge(t, s, s->bytes);
    s->settled_bytes = s->bytes;
    update_rank(t, s);
}

/* Allocates a copy of `model`, with the name that its head points to. */
static struct singleton *make_record(struct singletons *t, const struct singleton *model)
{
    const size_t name_len = model->head.name_len;
    const size_t record_at = offsetof(struct singleton, record);
    struct singleton *s = registry_heap_alloc(t->heap, record_at + record_bytes(name_len));

    memcpy(s, model, record_at);
    s->birth = t->birth;
    s->record.revision = t->birth;
    s->record.env_id = model->head.env_id;
    s->record.name_len = (uint16_t)name_len;
    s->head.name = memcpy(s->record.name, model->head.name, name_len);
    list_push_back(&t->edited, &s->record.link);
    return s;
}

static uint64_t hash_name(const struct singletons *t, const struct singleton *s)
{
    const struct record_key name = record_key(&s->record);

    return registry_hash_value(&t->hash, &name);
}

struct singleton *singletons_add(struct singletons *t, const struct singleton_head *head)
{
    const struct singleton model = {.head = *head, .bytes = charge_head(head)};
    struct singleton *s = make_record(t, &model);
    const struct record_key name = record_key(&s->record);

    singletons_remove_unrecorded(t, &name, UINT64_MAX);
    s->head.count = 0;
    registry_tree_insert(&t->tree, &s->record);
    registry_hash_insert(&t->hash, hash_name(t, s), &s->record);
    t->count++;
    return s;
}

struct singleton *singletons_edit(struct singletons *t, struct singleton *s)
{
    struct singleton *copy;

    if (list_linked(&s->record.link)) {
        return s;
    }
    if (!registry_heap_shared(t->heap, s->birth)) {
        list_push_back(&t->edited, &s->record.link);
        return s;
    }
    copy = make_record(t, s);
    registry_tree_replace(&t->tree, &copy->record);
    registry_hash_replace(&t->hash, hash_name(t, s), &s->record, &copy->record);
    registry_heap_retire(t->heap, s);
    return copy;
}

void singletons_remove(struct singletons *t, struct singleton *s)
{
    const struct record_key name = record_key(&s->record);

    CHECK(!list_linked(&s->record.link));
    for (unsigned i = 0; i < s->head.count; i++) {
        retire_holder(t, s, i);
    }
    if (s->operations != NULL) {
        registry_heap_retire(t->heap, s->operations);
    }
    remove_rank(t, s);
    recharge(t, s, 0);
    t->digest -= s->settled_digest;
    t->count--;
    registry_hash_remove(&t->hash, hash_name(t, s), &s->record);
    registry_tree_remove(&t->tree, &name, t->birth);
    registry_heap_retire(t->heap, s);
}

/* --- Budget and expiry --------------------------------------------------------------- */

struct singleton *singletons_find_past(const struct singletons *t, uint64_t env_id)
{
    static const char followed = SINGLETON_FOLLOWED_WITH_FORMERS;
    struct singleton *s = find_first(t, &t->by_rank, env_id);
    const struct record *key;

    if (s == NULL || s->settled_rank.class < SINGLETON_HELD) {
        return s;
    }
    key = registry_tree_first(&t->by_rank, &(struct record_key){env_id, &followed, 1});
    if (key == NULL || key->env_id != env_id || key->name[0] != followed) {
        return NULL;
    }
    return find_indexed(t, key);
}

static void evict_one(struct singletons *t)
{
    struct singleton *s = find_first(t, &t->by_rank, t->shares.rows[0].user);

    CHECK(s != NULL);
    if (!singletons_is_held(s)) {
        singletons_remove(t, s);
    } else if (s->head.count > 1) {
        s = singletons_edit(t, s);
        singletons_trim(t, s);
        settle_record(t, s);
    } else {
        const struct record_key name = record_key(&s->record);

        singletons_add_unrecorded(t, &name, singletons_holder(s, 0).token);
        singletons_remove(t, s);
    }
}

void singletons_settle(struct singletons *t)
{
    while (!list_empty(&t->edited)) {
        settle_record(t, LIST_ENTRY(t->edited.next, struct singleton, record.link));
    }
    while (t->bytes > SINGLETONS_BYTES_MAX) {
        evict_one(t);
    }
}

void singletons_expire(struct singletons *t, uint64_t now_ms)
{
    for (unsigned i = 0; i < SINGLETONS_EXPIRIES_MAX && t->expiry_ms <= now_ms; i++) {
        struct singleton *s = find_first(t, &t->by_expiry, 0);

        if (s == NULL) {
            t->expiry_ms = UINT64_MAX;
            return;
        }
        t->expiry_ms = expiry_position(s).number;
        if (t->expiry_ms <= now_ms) {
            singletons_remove(t, s);
        }
    }
}

/* --- Loading ----------------------------------------------------------------------- */

static void add_item(struct singletons *t, const struct singleton_item *item)
{
    struct singleton *s = singletons_add(t, &item->head);

    for (unsigned i = 0; i < item->head.count; i++) {
        singletons_push(t, s, &item->holders[i]);
    }
    singletons_set_operations(t, s, &item->operations);
    settle_record(t, s);
}

enum err singletons_load(struct singletons *t, const struct singleton_item *item, uint64_t revision)
{
    const struct singleton_head *head = &item->head;
    const struct record_key name = {head->env_id, head->name, head->name_len};
    const struct record *last = registry_tree_last(&t->tree);

    if (!command_singleton_valid(item) || (last != NULL && record_compare(&name, last) <= 0)) {
        return ERR_MALFORMED;
    }
    if (head->count > 0 && item->holders[head->count - 1].token > revision) {
        return ERR_MALFORMED;
    }
    add_item(t, item);
    return t->bytes <= SINGLETONS_BYTES_MAX ? ERR_OK : ERR_MALFORMED;
}

static bool on_merged(void *data, const struct record *r)
{
    struct singletons *t = data;
    const struct record_key name = record_key(r);
    struct singleton *replaced = singletons_find(t, &name);
    struct singleton_item item;

    if (replaced != NULL) {
        singletons_remove(t, replaced);
    }
    singletons_unpack(singletons_of_record(r), &item);
    add_item(t, &item);
    return true;
}

void singletons_merge(struct singletons *t, const struct singletons *from)
{
    registry_tree_walk(from->tree.root, NULL, on_merged, t);
}

static bool on_level_checked(void *data, const struct record *r)
{
    const struct singleton *s = singletons_of_record(r);
    bool *needs_reports = data;

    for (unsigned i = 0; i < s->head.count; i++) {
        const struct singleton_holder h = singletons_holder(s, i);

        *needs_reports |= command_holder_needs_reports(&h);
    }
    return !*needs_reports;
}

bool singletons_need_reports(const struct singletons *t)
{
    bool needs_reports = false;

    registry_tree_walk(t->tree.root, NULL, on_level_checked, &needs_reports);
    return needs_reports;
}

/* --- Invariants ---------------------------------------------------------------------- */

struct singletons_tally {
    const struct singletons *table;
    struct findings *findings;
    struct shares shares;
    uint64_t count, bytes, digest;
    uint64_t positions; /* in all indexes */
};

static void verify_position(struct singletons_tally *tally, const struct registry_tree *index,
                            struct singleton_position p)
{
    char bytes[KEY_NAME_AT + COMMAND_NAME_MAX];
    const struct record_key key = make_index_key(p, bytes);
    const struct record *found = registry_tree_first(index, &key);

    findings_expect(tally->findings, found != NULL && record_compare(&key, found) == 0,
                    "singletons: each record is in its indexes");
    tally->positions++;
}

static void verify_holders(struct singletons_tally *tally, const struct singleton *s)
{
    struct findings *f = tally->findings;
    uint64_t bytes = charge_head(&s->head);
    uint64_t digest = 0;
    struct singleton_item item;

    singletons_unpack(s, &item);
    findings_expect(f, command_singleton_valid(&item), "singletons: each record is valid");
    for (unsigned i = 0; i < s->head.count; i++) {
        const struct singleton_holder *h = &item.holders[i];

        bytes += charge_holder(s, h);
        digest += siphash_1_3(digest_key, NULL, 0, s->holders[i]->bytes, s->holders[i]->len);
        if (awaits_sign(h)) {
            verify_position(tally, &tally->table->awaited, awaited_position(s, h));
        }
        if (awaits_report(h)) {
            verify_position(tally, &tally->table->unreported, holder_position(s, h));
        }
    }
    if (s->operations != NULL) {
        bytes += s->operations->len;
        digest += siphash_1_3(digest_key, NULL, 0, s->operations->bytes, s->operations->len);
    }
    findings_expect(f, bytes == s->bytes && digest == s->parts_digest,
                    "singletons: a record sums up its holders");
}

static bool on_verify_singleton(void *data, const struct record *r)
{
    struct singletons_tally *tally = data;
    const struct singletons *t = tally->table;
    const struct singleton *s = singletons_of_record(r);
    const struct record_key name = record_key(r);
    struct findings *f = tally->findings;

    findings_expect(f, singletons_find(t, &name) == s, "singletons: each record is found by name");
    findings_expect(f, !list_linked(&r->link) && has_rank(s, rank_of(s)),
                    "singletons: each record is settled");
    verify_holders(tally, s);
    verify_position(tally, &t->by_rank, rank_position(s));
    if (can_expire(s->settled_rank)) {
        verify_position(tally, &t->by_expiry, expiry_position(s));
        findings_expect(f, t->expiry_ms <= expiry_position(s).number,
                        "singletons: no expiry is missed");
    }
    shares_add(&tally->shares, r->env_id, s->bytes);
    tally->bytes += s->bytes;
    tally->digest += mix_singleton(s);
    tally->count++;
    return true;
}

static bool on_counted(void *data, const struct record *r)
{
    uint64_t *count = data;

    (void)r;
    ++*count;
    return true;
}

void singletons_verify(const struct singletons *t, struct findings *f)
{
    const struct registry_tree *trees[] = {&t->tree, &t->by_rank, &t->by_expiry, &t->unreported,
                                           &t->awaited};
    struct singletons_tally tally = {.table = t, .findings = f};
    uint64_t keys = 0;

    for (size_t i = 0; i < sizeof trees / sizeof trees[0]; i++) {
        findings_expect(f, registry_tree_is_valid(trees[i]), "singletons: the trees are in order");
        registry_tree_walk(trees[i]->root, NULL, on_counted, &keys);
    }
    shares_init(&tally.shares, t->shares.hash_key);
    registry_tree_walk(t->tree.root, NULL, on_verify_singleton, &tally);
    findings_expect(f, keys == tally.count + tally.positions,
                    "singletons: each key in an index has its record");
    findings_expect(f, tally.count == t->count && tally.digest == t->digest,
                    "singletons: count and digest match the table");
    findings_expect(f, tally.bytes == t->bytes && t->bytes <= SINGLETONS_BYTES_MAX,
                    "singletons: the records are within their budget");
    findings_expect(f, shares_match(&t->shares, &tally.shares),
                    "singletons: each environment is charged for its records");
    shares_fini(&tally.shares);
}
