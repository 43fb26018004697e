/*
 * A linked list of chunks. One thread appends, and any thread reads without a lock: the writer
 * fills the bytes after `published` and then moves `published`, so the bytes before it never
 * change. Each chunk holds a reference to the next one, and each reader to its current chunk. So
 * all chunks from the position of a reader on stay, and a chunk that the history has dropped is
 * freed with its last reader. The mutex protects both ends of the list. Appending takes it once per
 * chunk, and seeking once.
 *
 * A chunk also holds one reference to each copy of a lease that its changes point to.
 *
 * The list continues across a restart. The chunk before it is ended instead of sealed, so a cursor
 * stops there.
 */
#include "raft_fsm/state/history.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"

/* A lease, shared by all changes that refer to it. */
struct history_copy {
    atomic_size_t holders; /* number of chunks that refer to the copy */
    struct node_info node; /* its strings point into `text` */
    char text[];
};

enum { COPIES_MIN = 16 }; /* the first capacity of a chunk's list of copies */

/* A place is the number of a chunk, followed by this many bits for the offset in it. */
enum { PLACE_OFFSET_BITS = 24 };

/* A change in a chunk, at a multiple of 8 bytes. */
struct item {
    uint64_t revision;
    uint64_t env_id;
    uint64_t node_id;      /* PUT: the owner; a node: itself; SET: value_at; a drain: until_ms */
    uint64_t process_id;   /* a departed name: ended_by; NODE_DOWN: absent_bits; SET: the size */
    struct owner previous; /* NODE_DOWN: its process_id is the number of names */
    uint64_t time_ms;
    const struct node_info *node; /* in a copy that the chunk holds, or NULL */
    uint16_t name_len;
    uint8_t kind;
    uint8_t last;
    uint8_t cause;
    uint8_t author_len;
    uint8_t reason_len;
    unsigned outcome : 2;
    unsigned action : 2;
    bool is_quiet : 1;
    bool node_has_names : 1;
    char name[]; /* the name, followed by the author and the reason */
};

/* Flag in the low bits of `published`: the chunk is complete, and the next one is published. */
enum { CHUNK_SEALED = 1 };

struct history_chunk {
    atomic_size_t holders;
    atomic_size_t published;
    _Atomic(struct history_chunk *) next; /* holds a reference */
    atomic_bool ended;                    /* the history restarts after this chunk */
    struct history_start restart;         /* if ended: where the next chunk begins */
    uint64_t weight_before;               /* the weight of the history when the chunk was made */
    uint64_t first_revision;
    uint64_t last_revision;       /* used only by the writer */
    uint64_t last_ms;             /* used only by the writer */
    uint64_t count;               /* used only by the writer */
    size_t used;                  /* writer only: bytes filled, published or not */
    uint64_t number;              /* counts the chunks of a history, from 1 */
    struct history_copy **copies; /* writer only; holds a reference to each */
    size_t copies_count;
    size_t copies_capacity;
    _Alignas(8) uint8_t bytes[];
};

struct history {
    uint64_t changes_min;
    size_t chunk_bytes;
    uint64_t chunks_made;
    uint64_t weight; /* the bytes that were ever appended, except for removals */
    atomic_uint_fast64_t revision;
    atomic_uint_fast64_t mark;
    atomic_uint_fast64_t count;
    struct item *open;                 /* the last item since the last commit, or NULL */
    struct history_chunk *unpublished; /* the oldest chunk with bytes to publish */
    struct history_chunk *newest;
    pthread_mutex_t mutex;
    struct history_chunk *oldest; /* under mutex; this reference keeps all chunks alive */
    struct history_start start;   /* under mutex: all changes after it are kept */
    struct history_stamp stamp;
    struct history *departed; /* owned, or NULL */
    uint8_t *ring;     /* under mutex: the last contents of values; NULL before the first one */
    uint64_t ring_end; /* under mutex: the number of bytes that were ever put into the ring */

    struct history_cursor parked; /* under mutex */
    uint64_t parked_at;           /* under mutex: the number of the newest chunk at that time */
};

_Static_assert(offsetof(struct item, name) + COMMAND_NAME_MAX + COMMAND_AUTHOR_MAX +
                           MAX(SINGLETON_REASON_MAX, SINGLETON_HOST_MAX) <=
                       HISTORY_ITEM_MAX &&
                   (int)COMMAND_AUTHOR_MAX == (int)HISTORY_AUTHOR_MAX,
               "the longest change fits HISTORY_ITEM_MAX");
_Static_assert(SINGLETON_OUTCOMES <= 4, "an outcome fits its two bits");

static size_t item_bytes(size_t texts_len)
{
    return (offsetof(struct item, name) + texts_len + 7) & ~(size_t)7;
}

/* --- Chunks ----------------------------------------------------------------- */

static struct history_chunk *make_chunk(struct history *h, uint64_t first_revision)
{
    struct history_chunk *c = mem_alloc(sizeof *c + h->chunk_bytes);

    atomic_init(&c->holders, 1);
    atomic_init(&c->published, 0);
    atomic_init(&c->next, NULL);
    atomic_init(&c->ended, false);
    c->weight_before = h->weight;
    c->first_revision = first_revision;
    c->last_revision = first_revision;
    c->last_ms = 0;
    c->count = 0;
    c->used = 0;
    c->number = ++h->chunks_made;
    c->copies = NULL;
    c->copies_count = 0;
    c->copies_capacity = 0;
    return c;
}

static void hold(struct history_chunk *c)
{
    atomic_fetch_add_explicit(&c->holders, 1, memory_order_relaxed);
}

static void release_copies(struct history_chunk *c)
{
    for (size_t i = 0; i < c->copies_count; i++) {
        if (atomic_fetch_sub_explicit(&c->copies[i]->holders, 1, memory_order_acq_rel) == 1) {
            free(c->copies[i]);
        }
    }
    free(c->copies);
}

/* Drops a reference. The last one frees the chunk and drops its reference to the next chunk. */
static void release_chunk(struct history_chunk *c)
{
    while (c != NULL && atomic_fetch_sub_explicit(&c->holders, 1, memory_order_acq_rel) == 1) {
        struct history_chunk *next = atomic_load_explicit(&c->next, memory_order_relaxed);

        release_copies(c);
        free(c);
        c = next;
    }
}

static void lock(struct history *h)
{
    const int rv = pthread_mutex_lock(&h->mutex);

    CHECK(rv == 0);
}

static void unlock(struct history *h)
{
    const int rv = pthread_mutex_unlock(&h->mutex);

    CHECK(rv == 0);
}

static void begin_at(struct history *h, uint64_t revision)
{
    h->oldest = make_chunk(h, revision);
    h->newest = h->oldest;
    h->unpublished = h->oldest;
    h->start = (struct history_start){.revision = revision,
                                      .time_ms = h->stamp.time_ms,
                                      .is_restore = h->stamp.cause == HISTORY_BY_RESTORE};
    if (h->stamp.author_len > 0) {
        memcpy(h->start.author, h->stamp.author, h->stamp.author_len);
    }
    h->open = NULL;
    atomic_store_explicit(&h->count, 0, memory_order_relaxed);
}

struct history *history_new(uint64_t changes_min, size_t chunk_bytes)
{
    struct history *h = mem_zalloc(1, sizeof *h);
    int rv;

    CHECK(chunk_bytes >= HISTORY_ITEM_MAX && chunk_bytes < 1 << PLACE_OFFSET_BITS);
    h->changes_min = changes_min;
    h->chunk_bytes = chunk_bytes;
    rv = pthread_mutex_init(&h->mutex, NULL);
    CHECK(rv == 0);
    begin_at(h, 0);
    return h;
}

void history_free(struct history *h)
{
    int rv;

    if (h == NULL) {
        return;
    }
    history_free(h->departed);
    history_close(&h->parked);
    release_chunk(h->oldest);
    rv = pthread_mutex_destroy(&h->mutex);
    CHECK(rv == 0);
    free(h->ring);
    free(h);
}

/* --- Appending ---------------------------------------------------------------- */

/* Drops whole chunks as long as enough changes remain (invariant 2). The next chunk may contain
 * further changes of the last revision that is dropped, so that revision is incomplete. */
static void trim(struct history *h)
{
    uint64_t count = history_count(h);

    while (h->oldest != h->newest && count - h->oldest->count >= h->changes_min) {
        struct history_chunk *old = h->oldest;

        count -= old->count;
        h->start = (struct history_start){.revision = old->last_revision, .time_ms = old->last_ms};
        h->oldest = atomic_load_explicit(&old->next, memory_order_relaxed);
        hold(h->oldest);
        release_chunk(old);
    }
    atomic_store_explicit(&h->count, count, memory_order_relaxed);
}

/* Enforces the limits of history_park(). The caller holds the mutex. */
static void limit_parked(struct history *h)
{
    const struct history_chunk *c = h->parked.chunk;
    bool is_too_slow, has_stalled;

    if (c == NULL || c->number >= h->oldest->number) {
        return;
    }
    is_too_slow = h->weight - c->weight_before > HISTORY_BACKLOG_CHUNKS * h->chunk_bytes;
    has_stalled = h->newest->number - h->parked_at > HISTORY_STALL_CHUNKS;
    if (is_too_slow || has_stalled) {
        history_close(&h->parked);
    }
}

static void add_chunk(struct history *h, uint64_t first_revision)
{
    struct history_chunk *c = make_chunk(h, first_revision);

    lock(h);
    atomic_store_explicit(&h->newest->next, c, memory_order_release);
    h->newest = c;
    unlock(h);
}

static void append(struct history *h, const struct item *item, const char *name)
{
    size_t bytes = item_bytes(item->name_len + h->stamp.author_len + item->reason_len);
    struct history_chunk *c = h->newest;
    struct item *to;

    CHECK(item->revision > history_revision(h));
    if (history_count(h) == 0 && !h->start.is_restore) {
        lock(h);
        h->start.time_ms = h->stamp.time_ms;
        unlock(h);
    }
    if (bytes > h->chunk_bytes - c->used) {
        add_chunk(h, item->revision);
        c = h->newest;
    }
    to = (struct item *)(void *)(c->bytes + c->used);
    memcpy(to, item, offsetof(struct item, name));
    memcpy(to->name, name, item->name_len);
    if (h->stamp.author_len > 0) {
        memcpy(to->name + item->name_len, h->stamp.author, h->stamp.author_len);
    }
    if (item->reason_len > 0) {
        memcpy(to->name + item->name_len + h->stamp.author_len, h->stamp.reason.at,
               item->reason_len);
    }
    to->author_len = (uint8_t)h->stamp.author_len;
    to->time_ms = h->stamp.time_ms;
    to->cause = (uint8_t)h->stamp.cause;
    /* A new incarnation is reported as the cause only for the end of the previous one. */
    if (item->kind == HISTORY_NODE_UP || item->kind == HISTORY_NODE_CHANGED) {
        to->cause = HISTORY_BY_REQUEST;
    }
    if (item->kind != HISTORY_REMOVE && item->kind != HISTORY_UNSET) {
        h->weight += bytes;
    }
    h->open = to;
    c->last_ms = to->time_ms;
    c->used += bytes;
    c->count++;
    c->last_revision = item->revision;
    atomic_store_explicit(&h->count, history_count(h) + 1, memory_order_relaxed);
}

static struct item make_item(enum history_kind kind, const struct entry *e, uint64_t revision)
{
    return (struct item){.revision = revision,
                         .env_id = e->env_id,
                         .name_len = (uint16_t)e->name_len,
                         .kind = (uint8_t)kind};
}

void history_set_stamp(struct history *h, const struct history_stamp *stamp)
{
    CHECK(stamp->author_len <= HISTORY_AUTHOR_MAX && stamp->reason.len <= SINGLETON_REASON_MAX);
    h->stamp = *stamp;
}

void history_forget_cause(struct history *h)
{
    h->stamp = (struct history_stamp){.time_ms = h->stamp.time_ms};
}

void history_put(struct history *h, const struct entry *e, const struct owner *previous)
{
    struct item item = make_item(HISTORY_PUT, e, e->owner.revision);

    item.node_id = e->owner.node_id;
    item.process_id = e->owner.process_id;
    if (previous != NULL) {
        item.previous = *previous;
    }
    append(h, &item, e->name);
}

static void append_with_report(struct history *h, struct item *item, const char *name)
{
    item->outcome = h->stamp.outcome & 3U;
    item->reason_len = (uint8_t)h->stamp.reason.len;
    append(h, item, name);
}

void history_remove(struct history *h, const struct entry *e, uint64_t revision)
{
    struct item item = make_item(HISTORY_REMOVE, e, revision);

    item.previous = e->owner;
    append_with_report(h, &item, e->name);
}

void history_steer(struct history *h, const struct entry *e, const struct singleton_operation *op,
                   uint64_t revision)
{
    struct item item = make_item(HISTORY_STEER, e, revision);

    item.action = op->action & 3U;
    item.reason_len = (uint8_t)op->text.len;
    h->stamp.reason = op->text;
    append(h, &item, e->name);
    h->stamp.reason.len = 0;
}

void history_drain(struct history *h, enum history_kind kind, const struct drain_key *key,
                   uint64_t until_ms, uint64_t revision)
{
    const struct entry host = {.name = key->host.at, .name_len = key->host.len};
    struct item item = make_item(kind, &host, revision);

    item.node_id = until_ms;
    item.reason_len = (uint8_t)key->reason.len;
    h->stamp.reason = key->reason;
    append(h, &item, host.name);
    h->stamp.reason.len = 0;
}

static size_t ring_bytes(const struct history *h)
{
    return h->chunk_bytes * HISTORY_RING_CHUNKS;
}

/* Puts the contents into the ring, in one piece, and returns their position. */
static uint64_t keep_contents(struct history *h, const struct value *v)
{
    const size_t left = ring_bytes(h) - h->ring_end % ring_bytes(h);
    const uint64_t at = v->size <= left ? h->ring_end : h->ring_end + left;

    lock(h);
    if (h->ring == NULL) {
        h->ring = mem_alloc(ring_bytes(h));
    }
    memcpy(h->ring + at % ring_bytes(h), v->bytes, v->size);
    h->ring_end = at + v->size;
    unlock(h);
    return at;
}

void history_change_value(struct history *h, enum history_kind kind, const struct value *v)
{
    const struct entry key = {.env_id = v->env_id, .name_len = v->key_len};
    struct item item = make_item(kind, &key, v->revision);

    if (kind == HISTORY_SET) {
        item.node_id = keep_contents(h, v);
        item.process_id = v->size;
    }
    append(h, &item, v->key);
}

void history_node_down(struct history *h, uint64_t node_id, uint64_t names_removed,
                       uint64_t revision)
{
    struct item item = {
        .revision = revision,
        .node_id = node_id,
        .previous = {.process_id = names_removed},
        .kind = HISTORY_NODE_DOWN,
    };

    append_with_report(h, &item, "");
}

void history_node_up(struct history *h, uint64_t node_id, uint64_t revision)
{
    const struct item item = {.revision = revision, .node_id = node_id, .kind = HISTORY_NODE_UP};

    append(h, &item, "");
}

void history_node_changed(struct history *h, uint64_t node_id, const char *address,
                          size_t address_len, uint64_t revision)
{
    const struct item item = {.revision = revision,
                              .node_id = node_id,
                              .name_len = (uint16_t)address_len,
                              .kind = HISTORY_NODE_CHANGED};

    append(h, &item, address_len > 0 ? address : "");
}

/* Returns a copy without holders. */
static struct history_copy *make_copy(const struct node_info *node)
{
    struct history_copy *copy = mem_alloc(sizeof *copy + node->address_len + node->attributes_len);
    char *attributes = copy->text + node->address_len;

    atomic_init(&copy->holders, 0);
    copy->node = *node;
    copy->node.address = copy->text;
    copy->node.attributes = attributes;
    copy->node.names = 0;
    if (node->address_len > 0) {
        memcpy(copy->text, node->address, node->address_len);
    }
    if (node->attributes_len > 0) {
        memcpy(attributes, node->attributes, node->attributes_len);
    }
    return copy;
}

static void hold_copy(struct history_chunk *c, struct history_copy *copy)
{
    if (c->copies_count == c->copies_capacity) {
        c->copies_capacity = MAX(2 * c->copies_capacity, COPIES_MIN);
        c->copies = mem_resize(c->copies, c->copies_capacity, sizeof(struct history_copy *));
    }
    atomic_fetch_add_explicit(&copy->holders, 1, memory_order_relaxed);
    c->copies[c->copies_count++] = copy;
}

void history_add_node(struct history *h, const struct node_info *node, struct history_hint *hint)
{
    CHECK(h->open != NULL);
    /* Only this thread changes `oldest`. The copy of a chunk that was dropped may be freed. */
    if (hint->chunk < h->oldest->number) {
        hint->copy = make_copy(node);
        if (h->open->kind != HISTORY_REMOVE) {
            h->weight += sizeof *hint->copy + node->address_len + node->attributes_len;
        }
    }
    if (hint->chunk != h->newest->number) {
        hold_copy(h->newest, hint->copy);
        hint->chunk = h->newest->number;
    }
    h->open->node = &hint->copy->node;
    h->open->node_has_names = node->names > 0;
}

void history_add_absent_bits(struct history *h, uint64_t bits)
{
    CHECK(h->open != NULL && h->open->kind == HISTORY_NODE_DOWN);
    h->open->process_id = bits;
}

void history_make_quiet(struct history *h)
{
    CHECK(h->open != NULL);
    h->open->is_quiet = true;
}

void history_keep_departed(struct history *h)
{
    h->departed = history_new(h->changes_min, h->chunk_bytes);
}

void history_depart(struct history *h, const struct entry *e)
{
    if (h->departed != NULL) {
        struct item item = make_item(HISTORY_REMOVE, e, history_revision(h->departed) + 1);

        item.previous = e->owner;
        item.process_id = history_revision(h);
        append(h->departed, &item, e->name);
        history_commit(h->departed, item.revision);
    }
}

/* A relaxed store is enough, because history_commit() or history_restart() then releases it. */
void history_set_mark(struct history *h, uint64_t mark)
{
    atomic_store_explicit(&h->mark, mark, memory_order_relaxed);
}

static struct history_chunk *next_of(struct history_chunk *c)
{
    return atomic_load_explicit(&c->next, memory_order_acquire);
}

static void publish(const struct history *h, struct history_chunk *c)
{
    atomic_store_explicit(&c->published, c->used | (c != h->newest ? CHUNK_SEALED : 0),
                          memory_order_release);
}

void history_commit(struct history *h, uint64_t revision)
{
    if (h->open != NULL) {
        h->open->last = true;
        h->open = NULL;
        /* The first chunk is published last: readers reach the others only through it, so they see
         * all changes of the revision or none. */
        for (struct history_chunk *c = next_of(h->unpublished); c != NULL; c = next_of(c)) {
            publish(h, c);
        }
        publish(h, h->unpublished);
        if (h->unpublished != h->newest) {
            h->unpublished = h->newest;
            lock(h);
            trim(h);
            limit_parked(h);
            unlock(h);
        }
    }
    atomic_store_explicit(&h->revision, revision, memory_order_release);
}

void history_restart(struct history *h, uint64_t revision)
{
    struct history_chunk *old = h->oldest;
    struct history_chunk *last = h->newest;

    lock(h);
    begin_at(h, revision);
    last->restart = h->start;
    hold(h->oldest);
    atomic_store_explicit(&last->next, h->oldest, memory_order_release);
    atomic_store_explicit(&last->ended, true, memory_order_release);
    limit_parked(h);
    unlock(h);
    release_chunk(old);
    if (h->departed != NULL) {
        history_restart(h->departed, 0);
    }
    atomic_store_explicit(&h->revision, revision, memory_order_release);
}

/* --- Reading ------------------------------------------------------------------- */

uint64_t history_revision(const struct history *h)
{
    return atomic_load_explicit(&h->revision, memory_order_acquire);
}

uint64_t history_mark(const struct history *h)
{
    return atomic_load_explicit(&h->mark, memory_order_relaxed);
}

uint64_t history_count(const struct history *h)
{
    return atomic_load_explicit(&h->count, memory_order_relaxed);
}

uint64_t history_begin(struct history *h)
{
    uint64_t begin;

    lock(h);
    begin = h->start.revision;
    unlock(h);
    return begin;
}

void history_get_start(struct history *h, struct history_start *ret_start)
{
    lock(h);
    *ret_start = h->start;
    unlock(h);
}

struct history *history_departed(const struct history *h)
{
    return h->departed;
}

bool history_holds(struct history *h, uint64_t after)
{
    return after >= history_begin(h);
}

bool history_seek(struct history *h, uint64_t after, struct history_cursor *ret_cursor)
{
    struct history_chunk *c = NULL, *next;

    lock(h);
    if (after >= h->start.revision) {
        /* Finds the last chunk that may contain changes up to `after`. */
        c = h->oldest;
        for (next = next_of(c); next != NULL && next->first_revision <= after; next = next_of(c)) {
            c = next;
        }
        hold(c);
    }
    unlock(h);
    if (c == NULL) {
        return false;
    }
    *ret_cursor = (struct history_cursor){.chunk = c, .after = after};
    return true;
}

static void read_change(const struct item *i, struct history_change *ret_change)
{
    *ret_change = (struct history_change){
        .kind = i->kind,
        .stamp = {.time_ms = i->time_ms,
                  .cause = i->cause,
                  .author = i->name + i->name_len,
                  .author_len = i->author_len,
                  .outcome = i->outcome,
                  .reason = {i->name + i->name_len + i->author_len, i->reason_len}},
        .revision = i->revision,
        .last = i->last != 0,
        .has_previous = i->previous.revision != 0,
        .is_quiet = i->is_quiet,
        .node_has_names = i->node_has_names,
        .entry = {.env_id = i->env_id, .name = i->name, .name_len = i->name_len},
        .action = i->action,
        .node = i->node,
    };
    if (history_is_of_node(ret_change)) {
        ret_change->node_id = i->node_id;
        ret_change->names_removed = i->previous.process_id;
        ret_change->absent_bits = i->process_id;
        return;
    }
    if (history_is_of_value(ret_change)) {
        ret_change->value_at = i->node_id;
        ret_change->value_size = i->process_id;
        return;
    }
    if (history_kind_drains(ret_change->kind)) {
        ret_change->until_ms = i->node_id;
        return;
    }
    ret_change->previous = i->previous;
    if (i->kind == HISTORY_PUT) {
        ret_change->entry.owner = (struct owner){i->node_id, i->process_id, i->revision};
    } else {
        ret_change->ended_by = i->process_id;
    }
}

static void enter_next_chunk(struct history_cursor *c)
{
    struct history_chunk *next = next_of(c->chunk);

    hold(next);
    release_chunk(c->chunk);
    c->chunk = next;
    c->at = 0;
}

/* Whether there is a change at the cursor. At the end of a chunk it moves to the next one. */
static bool advance(struct history_cursor *c)
{
    for (;;) {
        const size_t published = atomic_load_explicit(&c->chunk->published, memory_order_acquire);

        if (c->at < (published & ~(size_t)CHUNK_SEALED)) {
            return true;
        }
        if ((published & CHUNK_SEALED) == 0) {
            return false;
        }
        enter_next_chunk(c);
    }
}

void history_skip_to(struct history_cursor *c, uint64_t place)
{
    const uint64_t number = place >> PLACE_OFFSET_BITS;
    const size_t offset = place % (1 << PLACE_OFFSET_BITS);

    while (advance(c) && c->chunk->number < number) {
        c->at = atomic_load_explicit(&c->chunk->published, memory_order_acquire) &
                ~(size_t)CHUNK_SEALED;
    }
    if (c->chunk->number == number) {
        c->at = MAX(c->at, offset);
    }
}

static bool is_visible(const struct history_cursor *c, const struct item *item)
{
    if (history_kind_steers(item->kind)) {
        return c->with_steering;
    }
    return c->with_quiet || !item->is_quiet;
}

enum history_next history_next(struct history_cursor *c, struct history_change *ret_change)
{
    for (;;) {
        bool ended = atomic_load_explicit(&c->chunk->ended, memory_order_acquire);
        const struct item *item;
        uint64_t place;

        if (!advance(c)) {
            return ended ? HISTORY_GONE : HISTORY_END;
        }
        item = (const struct item *)(const void *)(c->chunk->bytes + c->at);
        place = c->chunk->number << PLACE_OFFSET_BITS | c->at;
        c->at += item_bytes((size_t)item->name_len + item->author_len + item->reason_len);
        if (item->revision > c->after && is_visible(c, item)) {
            read_change(item, ret_change);
            ret_change->place = place;
            return HISTORY_CHANGE;
        }
    }
}

void history_pass_restart(struct history_cursor *c, struct history_start *ret_start)
{
    CHECK(atomic_load(&c->chunk->ended));
    *ret_start = c->chunk->restart;
    enter_next_chunk(c);
}

void history_park(struct history *h, struct history_cursor *c)
{
    lock(h);
    CHECK(h->parked.chunk == NULL);
    h->parked = *c;
    h->parked_at = h->newest->number;
    unlock(h);
    c->chunk = NULL;
}

void history_unpark(struct history *h, struct history_cursor *ret_cursor)
{
    lock(h);
    *ret_cursor = h->parked;
    h->parked.chunk = NULL;
    unlock(h);
}

/* The caller holds the mutex. */
static bool is_in_ring(const struct history *h, const struct history_change *c)
{
    return h->ring_end - c->value_at <= ring_bytes(h);
}

bool history_has_value(struct history *h, const struct history_change *c)
{
    bool is_kept;

    CHECK(c->kind == HISTORY_SET);
    lock(h);
    is_kept = is_in_ring(h, c);
    unlock(h);
    return is_kept;
}

bool history_copy_value(struct history *h, const struct history_change *c, void *ret_bytes)
{
    bool is_kept;

    CHECK(c->kind == HISTORY_SET);
    lock(h);
    is_kept = is_in_ring(h, c);
    if (is_kept) {
        memcpy(ret_bytes, h->ring + c->value_at % ring_bytes(h), c->value_size);
    }
    unlock(h);
    return is_kept;
}

void history_close(struct history_cursor *c)
{
    release_chunk(c->chunk);
    c->chunk = NULL;
}
