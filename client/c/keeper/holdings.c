#include "client/c/keeper/holdings.h"

#include <stdlib.h>
#include <string.h>

enum {
    BUCKETS_N = 4096,
    CHECK_SCAN_MAX = 4096, /* names among which a check looks for those of its environment */
};

/* The states of names that are lost with the lease. */
static const enum holding_state leased_states[] = {HOLDING_KEPT, HOLDING_DOUBTED, HOLDING_CHECKING,
                                                   HOLDING_MISSING};

enum { LEASED_STATES_N = sizeof(leased_states) / sizeof(leased_states[0]) };

void holdings_init(struct holdings *h)
{
    *h = (struct holdings){.names = NULL};
    (void)pthread_mutex_init(&h->lock, NULL);
    (void)pthread_cond_init(&h->given, NULL);
    for (unsigned i = 0; i < HOLDING_STATES_N; i++) {
        list_init(&h->states[i]);
    }
    list_init(&h->taken);
}

void holdings_fini(struct holdings *h)
{
    for (unsigned i = 0; i < HOLDING_STATES_N; i++) {
        struct list *at = list_pop_front(&h->states[i]);

        while (at != NULL) {
            free(LIST_ENTRY(at, struct holding, by_state));
            at = list_pop_front(&h->states[i]);
        }
    }
    free(h->names);
    (void)pthread_cond_destroy(&h->given);
    (void)pthread_mutex_destroy(&h->lock);
}

/* --- Buckets; with the lock held ---------------------------------------------------------- */

static bool make_buckets(struct holdings *h)
{
    if (h->names == NULL) {
        h->names = calloc(2 * BUCKETS_N, sizeof(*h->names));
        for (unsigned i = 0; h->names != NULL && i < 2 * BUCKETS_N; i++) {
            list_init(&h->names[i]);
        }
    }
    return h->names != NULL;
}

/* FNV-1a */
static struct list *bucket_of_name(const struct holdings *h, uint64_t env_id, const char *name)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325) ^ env_id;

    for (; *name != '\0'; name++) {
        hash = (hash ^ (unsigned char)*name) * UINT64_C(0x100000001b3);
    }
    return &h->names[(hash ^ hash >> 32) % BUCKETS_N];
}

/* Process ids may be pointers or counters, so they are hashed. */
static struct list *bucket_of_process(const struct holdings *h, uint64_t process_id)
{
    return &h->names[BUCKETS_N + (process_id * UINT64_C(0x9e3779b97f4a7c15) >> 32) % BUCKETS_N];
}

static struct holding *find(const struct holdings *h, uint64_t env_id, const char *name)
{
    const struct list *bucket = bucket_of_name(h, env_id, name);

    for (struct list *at = bucket->next; at != bucket; at = at->next) {
        struct holding *i = LIST_ENTRY(at, struct holding, by_name);

        if (i->env_id == env_id && strcmp(i->name, name) == 0) {
            return i;
        }
    }
    return NULL;
}

static struct holding *add(struct holdings *h, uint64_t env_id, const char *name)
{
    const size_t bytes = strlen(name) + 1;
    struct holding *i = calloc(1, sizeof(*i) + bytes);

    if (i != NULL) {
        i->env_id = env_id;
        memcpy(i->name, name, bytes);
        list_init(&i->by_process);
        list_init(&i->by_state);
        list_push_back(bucket_of_name(h, env_id, name), &i->by_name);
    }
    return i;
}

/* --- Taking ---------------------------------------------------------------------------------- */

static void take(struct holdings *h, struct holding *i)
{
    list_remove(&i->by_state);
    list_push_back(&h->taken, &i->by_state);
    i->taken = true;
    i->next_id = i->process_id;
    i->ended = i->next_ended = false;
    i->losses = h->losses;
    i->doubts = h->doubts;
}

struct holding *holdings_take(struct holdings *h, uint64_t env_id, const char *name)
{
    struct holding *i = NULL;

    (void)pthread_mutex_lock(&h->lock);
    if (make_buckets(h)) {
        i = find(h, env_id, name);
        while (i != NULL && i->taken) {
            (void)pthread_cond_wait(&h->given, &h->lock);
            i = find(h, env_id, name); /* the other thread may have freed it */
        }
        if (i == NULL) {
            i = add(h, env_id, name);
        }
    }
    if (i != NULL) {
        take(h, i);
    }
    (void)pthread_mutex_unlock(&h->lock);
    return i;
}

struct holding *holdings_take_next(struct holdings *h, enum holding_state state)
{
    struct holding *i = NULL;

    (void)pthread_mutex_lock(&h->lock);
    if (!list_empty(&h->states[state]) && (state != HOLDING_ENDED || h->ending == 0)) {
        i = LIST_ENTRY(h->states[state].next, struct holding, by_state);
        take(h, i);
    }
    (void)pthread_mutex_unlock(&h->lock);
    return i;
}

void holdings_offer(struct holdings *h, struct holding *i, uint64_t process_id)
{
    (void)pthread_mutex_lock(&h->lock);
    i->next_id = process_id;
    (void)pthread_mutex_unlock(&h->lock);
}

/* --- Giving back ----------------------------------------------------------------------------- */

/* To be called with the lock held. */
static void set_state(struct holdings *h, struct holding *i, enum holding_state state)
{
    list_remove(&i->by_state);
    if (state == HOLDING_FORGOTTEN) {
        list_remove(&i->by_name);
        list_remove(&i->by_process);
        free(i);
        return;
    }
    i->state = state;
    /* Names that a batch could not register return to the head of the list, in their order. */
    if (state == HOLDING_LOST) {
        list_push_front(&h->states[state], &i->by_state);
    } else {
        list_push_back(&h->states[state], &i->by_state);
    }
}

/* With the lock held. Appends all names with one state to those with another. */
static void move_all(struct holdings *h, enum holding_state from, enum holding_state to)
{
    struct list *names = &h->states[from];

    for (struct list *at = names->next; at != names; at = at->next) {
        LIST_ENTRY(at, struct holding, by_state)->state = to;
    }
    list_splice_back(&h->states[to], names);
}

static bool is_leased(enum holding_state state)
{
    for (unsigned i = 0; i < LEASED_STATES_N; i++) {
        if (leased_states[i] == state) {
            return true;
        }
    }
    return false;
}

void holdings_give(struct holdings *h, struct holding *i, uint64_t process_id,
                   enum holding_state state)
{
    bool has_ended;

    (void)pthread_mutex_lock(&h->lock);
    has_ended = process_id == i->next_id ? i->next_ended : i->ended;
    if (state != HOLDING_FORGOTTEN && has_ended) {
        state = HOLDING_ENDED;
    } else if (is_leased(state) && i->losses != h->losses) {
        state = HOLDING_LOST;
    } else if (state == HOLDING_CHECKING || (state == HOLDING_KEPT && i->doubts != h->doubts)) {
        state = HOLDING_DOUBTED;
    }
    i->taken = false;
    i->process_id = process_id;
    list_remove(&i->by_process);
    list_push_back(bucket_of_process(h, process_id), &i->by_process);
    set_state(h, i, state);
    (void)pthread_cond_broadcast(&h->given);
    (void)pthread_mutex_unlock(&h->lock);
}

void holdings_lose(struct holdings *h)
{
    (void)pthread_mutex_lock(&h->lock);
    h->losses++;
    for (unsigned i = 0; i < LEASED_STATES_N; i++) {
        move_all(h, leased_states[i], HOLDING_LOST);
    }
    (void)pthread_mutex_unlock(&h->lock);
}

/* --- Checks ---------------------------------------------------------------------------------- */

void holdings_doubt(struct holdings *h)
{
    (void)pthread_mutex_lock(&h->lock);
    h->doubts++;
    move_all(h, HOLDING_KEPT, HOLDING_DOUBTED);
    (void)pthread_mutex_unlock(&h->lock);
}

/* With the lock held. */
static void fill_check(struct holdings *h, struct holdings_check *check)
{
    struct list *doubted = &h->states[HOLDING_DOUBTED];
    struct list *at = doubted->next;
    size_t used = 0;

    check->env_id = LIST_ENTRY(at, struct holding, by_state)->env_id;
    check->count = 0;
    for (unsigned seen = 0; at != doubted && seen < CHECK_SCAN_MAX; seen++) {
        struct holding *i = LIST_ENTRY(at, struct holding, by_state);
        const size_t bytes = strlen(i->name) + 1;

        at = at->next;
        if (i->env_id != check->env_id) {
            continue;
        }
        if (check->count == CALLSIGN_BATCH_MAX || used + bytes > sizeof(check->text)) {
            return;
        }
        memcpy(check->text + used, i->name, bytes);
        check->names[check->count++] = check->text + used;
        used += bytes;
        i->rival = (struct holding_rival){.revision = 0};
        set_state(h, i, HOLDING_CHECKING);
    }
}

bool holdings_begin_check(struct holdings *h, struct holdings_check *ret_check)
{
    bool has_doubted;

    (void)pthread_mutex_lock(&h->lock);
    has_doubted = !list_empty(&h->states[HOLDING_DOUBTED]);
    if (has_doubted) {
        fill_check(h, ret_check);
    }
    (void)pthread_mutex_unlock(&h->lock);
    return has_doubted;
}

void holdings_note_entry(struct holdings *h, uint64_t node_id, const struct callsign_entry *entry)
{
    struct holding *i;

    (void)pthread_mutex_lock(&h->lock);
    i = find(h, entry->env_id, entry->name);
    if (i != NULL && !i->taken && i->state == HOLDING_CHECKING) {
        if (entry->node_id == node_id && entry->process_id == i->process_id) {
            set_state(h, i, HOLDING_KEPT);
        } else {
            i->rival = (struct holding_rival){.node_id = entry->node_id,
                                              .process_id = entry->process_id,
                                              .revision = entry->revision};
        }
    }
    (void)pthread_mutex_unlock(&h->lock);
}

void holdings_end_check(struct holdings *h, enum holding_state state)
{
    (void)pthread_mutex_lock(&h->lock);
    move_all(h, HOLDING_CHECKING, state);
    (void)pthread_mutex_unlock(&h->lock);
}

bool holdings_have_missing(struct holdings *h)
{
    bool has_missing;

    (void)pthread_mutex_lock(&h->lock);
    has_missing = !list_empty(&h->states[HOLDING_MISSING]);
    (void)pthread_mutex_unlock(&h->lock);
    return has_missing;
}

void holdings_confirm_missing(struct holdings *h)
{
    (void)pthread_mutex_lock(&h->lock);
    move_all(h, HOLDING_MISSING, HOLDING_GONE);
    (void)pthread_mutex_unlock(&h->lock);
}

/* --- Processes that end ---------------------------------------------------------- */

void holdings_end(struct holdings *h, uint64_t process_id)
{
    (void)pthread_mutex_lock(&h->lock);
    h->ending++;
    if (h->names != NULL) {
        const struct list *bucket = bucket_of_process(h, process_id);

        for (struct list *at = bucket->next; at != bucket; at = at->next) {
            struct holding *i = LIST_ENTRY(at, struct holding, by_process);

            if (i->process_id == process_id && !i->taken) {
                set_state(h, i, HOLDING_ENDED);
            }
        }
    }
    for (struct list *at = h->taken.next; at != &h->taken; at = at->next) {
        struct holding *i = LIST_ENTRY(at, struct holding, by_state);

        i->ended = i->ended || i->process_id == process_id;
        i->next_ended = i->next_ended || i->next_id == process_id;
    }
    (void)pthread_mutex_unlock(&h->lock);
}

void holdings_finish_end(struct holdings *h)
{
    (void)pthread_mutex_lock(&h->lock);
    h->ending--;
    (void)pthread_mutex_unlock(&h->lock);
}

/* Whether a taken name may be given back as an ENDED name of the process. With the lock held. */
static bool may_return(const struct holdings *h, uint64_t process_id)
{
    for (const struct list *at = h->taken.next; at != &h->taken; at = at->next) {
        const struct holding *i = LIST_ENTRY(at, struct holding, by_state);

        if ((i->process_id == process_id && (i->ended || i->state == HOLDING_ENDED)) ||
            (i->next_id == process_id && i->next_ended)) {
            return true;
        }
    }
    return false;
}

/* Returns an ENDED name of the process that no thread has taken, or NULL. Needs the lock. */
static struct holding *find_ended(const struct holdings *h, uint64_t process_id)
{
    const struct list *bucket = bucket_of_process(h, process_id);

    for (struct list *at = bucket->next; at != bucket; at = at->next) {
        struct holding *i = LIST_ENTRY(at, struct holding, by_process);

        if (i->process_id == process_id && i->state == HOLDING_ENDED && !i->taken) {
            return i;
        }
    }
    return NULL;
}

struct holding *holdings_take_ended(struct holdings *h, uint64_t process_id)
{
    struct holding *found = NULL;

    (void)pthread_mutex_lock(&h->lock);
    if (h->names != NULL) {
        found = find_ended(h, process_id);
        while (found == NULL && may_return(h, process_id)) {
            (void)pthread_cond_wait(&h->given, &h->lock);
            found = find_ended(h, process_id);
        }
    }
    if (found != NULL) {
        take(h, found);
    }
    (void)pthread_mutex_unlock(&h->lock);
    return found;
}
