#include "client/c/mirror/mirror_table.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>

enum {
    /* The smallest unit, in slots. A table has 4 to 8 units, and a unit is a power of two. */
    UNIT_MIN = 16,
    UNITS_MIN = 4,
    UNITS_MAX = 8,
    DOWNS = 1024, /* entries for ended nodes; a power of two, at most half used */
    DOWNS_BITS = 10,
    GONE = 1, /* flag in a stamp: the name was removed */
};

/* One version of a name: its owner, or its removal. */
struct version {
    _Atomic(uint64_t) stamp; /* twice the revision, plus GONE; 0: unused */
    _Atomic(uint64_t) node_id;
    _Atomic(uint64_t) process_id;
};

struct mirror_slot {
    _Atomic(uint64_t) key[2]; /* both words are 0 in an unused slot */
    struct version versions[2];
};

/* The last two revisions at which a node went down. */
struct mirror_down {
    _Atomic(uint64_t) node_id;
    _Atomic(uint64_t) revisions[2]; /* revisions[0] is 0 in an unused entry */
};

_Static_assert(sizeof(struct mirror_slot) == 64, "a slot is one cache line");

/* With these orders a reader that sees a change also sees all that was stored before the change,
 * and nothing that it reads later is older. */
static inline uint64_t load(const _Atomic(uint64_t) *from)
{
    return atomic_load_explicit(from, memory_order_acquire);
}

static inline void store(_Atomic(uint64_t) *to, uint64_t value)
{
    atomic_store_explicit(to, value, memory_order_release);
}

/* --- Memory ----------------------------------------------------------------------- */

size_t mirror_table_size(size_t names)
{
    size_t wanted = names / 11 * 20 + 20; /* a new table is 55 % full */
    size_t unit = UNIT_MIN;
    size_t units;

    while (unit * UNITS_MAX < wanted) {
        unit *= 2;
    }
    units = (wanted + unit - 1) / unit;
    return unit * MAX(units, UNITS_MIN);
}

static size_t bytes_of(const struct mirror_table *t)
{
    return t->slots_count * sizeof(struct mirror_slot) + DOWNS * sizeof(struct mirror_down);
}

struct mirror_table *mirror_table_new(size_t slots_count)
{
    struct mirror_table *t = calloc(1, sizeof(*t));
    void *memory;

    if (t == NULL) {
        return NULL;
    }
    t->slots_count = slots_count;
    memory = mmap(NULL, bytes_of(t), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) {
        free(t);
        return NULL;
    }
    /* Use huge pages. A lookup reads one random cache line, and with small pages each lookup in a
     * large table would also have to load a page table entry. */
    (void)madvise(memory, bytes_of(t), MADV_HUGEPAGE);
    t->slots = memory;
    t->downs = (struct mirror_down *)(t->slots + slots_count);
    return t;
}

void mirror_table_free(struct mirror_table *t)
{
    if (t != NULL) {
        (void)munmap(t->slots, bytes_of(t));
        free(t);
    }
}

void mirror_table_clear(struct mirror_table *t)
{
    /* Late readers read zeros. madvise() fails if the program has locked its memory. */
    if (madvise(t->slots, bytes_of(t), MADV_DONTNEED) != 0) {
        _Atomic(uint64_t) *words = (_Atomic(uint64_t) *)t->slots;

        for (size_t i = 0; i < bytes_of(t) / sizeof(*words); i++) {
            store(&words[i], 0);
        }
    }
    t->used = 0;
    atomic_store(&t->downs_used, 0);
    store(&t->revision, 0);
    store(&t->fresh_ms, 0);
}

/* --- Nodes that have ended ---------------------------------------------------------- */

/* The entry of the node, or an unused one. */
static struct mirror_down *seek_down(const struct mirror_table *t, uint64_t node_id)
{
    size_t i = (size_t)(node_id * 0x9e3779b97f4a7c15u >> (64 - DOWNS_BITS));

    while (load(&t->downs[i].revisions[0]) != 0 && load(&t->downs[i].node_id) != node_id) {
        i = (i + 1) % DOWNS;
    }
    return &t->downs[i];
}

/* Whether the owner's node went down after the owner's revision, and not after revision `at`. */
static bool has_ended(const struct mirror_table *t, const struct mirror_owner *owner, uint64_t at)
{
    const struct mirror_down *d;
    uint64_t first, second;

    if (atomic_load_explicit(&t->downs_used, memory_order_acquire) == 0) {
        return false;
    }
    d = seek_down(t, owner->node_id);
    first = load(&d->revisions[0]);
    second = load(&d->revisions[1]);
    return (first <= at && first > owner->revision) || (second <= at && second > owner->revision);
}

/* Chooses which of the two revisions to overwrite by the same rule as change() below. */
void mirror_table_end_node(struct mirror_table *t, uint64_t node_id, uint64_t revision)
{
    struct mirror_down *d = seek_down(t, node_id);
    const uint64_t revisions[2] = {load(&d->revisions[0]), load(&d->revisions[1])};
    const unsigned newest = revisions[1] > revisions[0] ? 1 : 0;

    if (revisions[0] == 0) {
        store(&d->node_id, node_id);
        store(&d->revisions[0], revision);
        (void)atomic_fetch_add(&t->downs_used, 1);
    } else if (revisions[newest] > load(&t->revision)) {
        store(&d->revisions[newest], revision);
    } else {
        store(&d->revisions[1 - newest], revision);
    }
}

/* --- Names ------------------------------------------------------------------------- */

static size_t first_slot(const struct mirror_table *t, const struct mirror_key *key)
{
    return (size_t)((key->words[0] >> 32) * t->slots_count >> 32);
}

static size_t next_slot(const struct mirror_table *t, size_t i)
{
    return i + 1 < t->slots_count ? i + 1 : 0;
}

static bool has_key(const struct mirror_slot *s, const struct mirror_key *key)
{
    return load(&s->key[0]) == key->words[0] && load(&s->key[1]) == key->words[1];
}

void mirror_table_prefetch(const struct mirror_table *t, const struct mirror_key *key)
{
    __builtin_prefetch(&t->slots[first_slot(t, key)]);
}

/* Returns NULL if the table does not have the key. */
static struct mirror_slot *seek(const struct mirror_table *t, const struct mirror_key *key)
{
    size_t i = first_slot(t, key);

    /* The loop is bounded because a late reader may see a table that is being filled again. */
    for (size_t n = 0; n < t->slots_count && load(&t->slots[i].key[0]) != 0; n++) {
        if (has_key(&t->slots[i], key)) {
            return &t->slots[i];
        }
        i = next_slot(t, i);
    }
    return NULL;
}

/* Whether the name of the slot had an owner at revision `at`. */
static bool read_slot(const struct mirror_table *t, const struct mirror_slot *s, uint64_t at,
                      struct mirror_owner *ret_owner)
{
    const struct version *v = NULL;
    uint64_t stamp = 0;

    for (unsigned i = 0; i < 2; i++) {
        const uint64_t other = load(&s->versions[i].stamp);

        if (other > stamp && other / 2 <= at) {
            stamp = other;
            v = &s->versions[i];
        }
    }
    if (v == NULL || (stamp & GONE) != 0) {
        return false;
    }
    *ret_owner = (struct mirror_owner){
        .revision = stamp / 2, .node_id = load(&v->node_id), .process_id = load(&v->process_id)};
    return !has_ended(t, ret_owner, at);
}

bool mirror_table_find(const struct mirror_table *t, const struct mirror_key *key, uint64_t at,
                       struct mirror_owner *ret_owner)
{
    const struct mirror_slot *s = seek(t, key);

    return s != NULL && read_slot(t, s, at, ret_owner);
}

/* --- Changes ------------------------------------------------------------------------ */

bool mirror_table_is_full(const struct mirror_table *t)
{
    return t->used >= t->slots_count / 3 * 2 || atomic_load(&t->downs_used) >= DOWNS / 2;
}

static struct version *newest_version(struct mirror_slot *s)
{
    if (load(&s->versions[1].stamp) > load(&s->versions[0].stamp)) {
        return &s->versions[1];
    }
    return &s->versions[0];
}

/* Whether the name was removed at a complete revision. */
static bool is_free(const struct mirror_table *t, struct mirror_slot *s)
{
    const uint64_t stamp = load(&newest_version(s)->stamp);

    return (stamp & GONE) != 0 && stamp / 2 <= load(&t->revision);
}

/* Returns the slot of the key, or gives it one. */
static struct mirror_slot *claim_slot(struct mirror_table *t, const struct mirror_key *key)
{
    struct mirror_slot *s = seek(t, key);
    size_t i = first_slot(t, key);

    if (s != NULL) {
        return s;
    }
    while (load(&t->slots[i].key[0]) != 0 && !is_free(t, &t->slots[i])) {
        i = next_slot(t, i);
    }
    s = &t->slots[i];
    if (load(&s->key[0]) == 0) {
        t->used++;
    }
    /* A reader that reads the slot now does not find a name, and asks the cluster. */
    store(&s->key[1], key->words[1]);
    store(&s->key[0], key->words[0]);
    return s;
}

/* Replaces the newest version if its revision is not complete, otherwise the older one. */
static void change(struct mirror_table *t, struct mirror_slot *s, const struct mirror_owner *owner,
                   unsigned flag)
{
    struct version *v = newest_version(s);

    if (load(&v->stamp) / 2 <= load(&t->revision)) {
        v = v == &s->versions[0] ? &s->versions[1] : &s->versions[0];
    }
    store(&v->stamp, owner->revision * 2 + flag);
    store(&v->node_id, owner->node_id);
    store(&v->process_id, owner->process_id);
}

void mirror_table_put(struct mirror_table *t, const struct mirror_key *key,
                      const struct mirror_owner *owner)
{
    change(t, claim_slot(t, key), owner, 0);
}

void mirror_table_remove(struct mirror_table *t, const struct mirror_key *key, uint64_t revision)
{
    struct mirror_slot *s = seek(t, key);

    if (s != NULL) {
        change(t, s, &(struct mirror_owner){.revision = revision}, GONE);
    }
}

/* --- Copies ------------------------------------------------------------------------- */

size_t mirror_table_count(const struct mirror_table *t, uint64_t at)
{
    struct mirror_owner owner;
    size_t count = 0;

    for (size_t i = 0; i < t->slots_count; i++) {
        struct mirror_slot *s = &t->slots[i];

        if (load(&s->key[0]) == 0) {
            continue;
        }
        if (read_slot(t, s, at, &owner) || load(&newest_version(s)->stamp) / 2 > at) {
            count++;
        }
    }
    return count;
}

static void copy_slot(const struct mirror_table *from, struct mirror_slot *s, uint64_t at,
                      struct mirror_table *to)
{
    const struct mirror_key key = {{load(&s->key[0]), load(&s->key[1])}};
    const struct version *newest = newest_version(s);
    const uint64_t stamp = load(&newest->stamp);
    struct mirror_owner owner;

    if (read_slot(from, s, at, &owner)) {
        mirror_table_put(to, &key, &owner);
    }
    if (stamp / 2 <= at) {
        return;
    }
    if ((stamp & GONE) != 0) {
        mirror_table_remove(to, &key, stamp / 2);
        return;
    }
    owner = (struct mirror_owner){.revision = stamp / 2,
                                  .node_id = load(&newest->node_id),
                                  .process_id = load(&newest->process_id)};
    mirror_table_put(to, &key, &owner);
}

void mirror_table_copy(const struct mirror_table *from, uint64_t at, struct mirror_table *to)
{
    store(&to->revision, load(&from->revision));
    store(&to->fresh_ms, load(&from->fresh_ms));
    for (size_t i = 0; i < from->slots_count; i++) {
        if (load(&from->slots[i].key[0]) != 0) {
            copy_slot(from, &from->slots[i], at, to);
        }
    }
    for (size_t i = 0; i < DOWNS; i++) {
        for (unsigned k = 0; k < 2; k++) {
            const uint64_t revision = load(&from->downs[i].revisions[k]);

            if (revision > at) {
                mirror_table_end_node(to, load(&from->downs[i].node_id), revision);
            }
        }
    }
}
