#include "client/c/keeper/holdings.h"

#include <stdlib.h>
#include <string.h>

enum { BUCKETS_N = 4096 };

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

void holdings_give(struct holdings *h, struct holding *i, uint64_t process_id,
                   enum holding_state state)
{
    bool has_ended;

    (void)pthread_mutex_lock(&h->lock);
    has_ended = process_id == i->next_id ? i->next_ended : i->ended;
    if (state != HOLDING_FORGOTTEN && has_ended) {
        state = HOLDING_ENDED;
    } else if (state == HOLDING_KEPT && i->losses != h->losses) {
        state = HOLDING_LOST;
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
    struct list *kept = &h->states[HOLDING_KEPT];

    (void)pthread_mutex_lock(&h->lock);
    h->losses++;
    for (struct list *at = kept->next; at != kept; at = at->next) {
        LIST_ENTRY(at, struct holding, by_state)->state = HOLDING_LOST;
    }
    list_splice_back(&h->states[HOLDING_LOST], kept);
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
