#include "client/c/lock/leftovers.h"

#include <pthread.h>
#include <stdlib.h>

#include "base/thread.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/keeper/lease.h"
#include "client/c/lock/lock_call.h"

struct leftover_record {
    struct leftover_record *next;
    struct leftover node;
};

struct leftovers {
    struct callsign c; /* a handle whose requests `cancel` cancels */
    struct cancel cancel;
    pthread_mutex_t mutex; /* protects the following members */
    pthread_cond_t wake;
    struct leftover_record *records;
    pthread_t thread;
    bool has_thread;
};

void leftovers_release_ticket(const struct callsign *c, const struct leftover *node)
{
    const struct callsign_entry *entry = &node->entry;
    const struct lock_call_item item = {
        .env_id = entry->env_id, .name = entry->name, .process_id = entry->process_id};
    struct callsign releaser = *c;
    struct lock_call_batch batch;
    struct callsign_answer a;

    releaser.ending = &node->ending;
    lock_call_init(&batch, entry->node_id, 0);
    lock_call_add_release(&batch, &item);
    (void)lock_call_send(&releaser, &batch, NULL, NULL, &a);
    lock_call_fini(&batch);
}

/* Returns whether a replica has decided. */
static bool remove_node(struct callsign *c, const struct leftover *node, struct callsign_answer *a)
{
    struct callsign remover = *c;
    uint64_t removed = 0;

    remover.ending = &node->ending;
    (void)lease_drop(&remover, node->entry.node_id, 0, &removed, a);
    if (callsign_outcome(a->result) != CALLSIGN_OUTCOME_DECIDED) {
        return false;
    }
    /* A ticket that has outlasted its lease, as after a restore, needs a release of its own. */
    if (node->had_lock && removed == 0) {
        leftovers_release_ticket(c, node);
    }
    return true;
}

/* Copies a recorded node. Returns false if there is none. */
static bool peek_node(struct leftovers *s, struct leftover *ret_node)
{
    bool is_found;

    (void)pthread_mutex_lock(&s->mutex);
    is_found = s->records != NULL;
    if (is_found) {
        *ret_node = s->records->node;
    }
    (void)pthread_mutex_unlock(&s->mutex);
    return is_found;
}

static void forget_node(struct leftovers *s, uint64_t node_id)
{
    (void)pthread_mutex_lock(&s->mutex);
    for (struct leftover_record **at = &s->records; *at != NULL; at = &(*at)->next) {
        struct leftover_record *record = *at;

        if (record->node.entry.node_id == node_id) {
            *at = record->next;
            free(record);
            break;
        }
    }
    (void)pthread_mutex_unlock(&s->mutex);
}

/* Waits until a node is recorded. Returns false if the thread has to exit. */
static bool await_node(struct leftovers *s)
{
    (void)pthread_mutex_lock(&s->mutex);
    while (s->records == NULL && !cancel_is_set(&s->cancel)) {
        (void)pthread_cond_wait(&s->wake, &s->mutex);
    }
    (void)pthread_mutex_unlock(&s->mutex);
    return !cancel_is_set(&s->cancel);
}

static void *run_remover(void *data)
{
    struct leftovers *s = data;
    size_t failures = 0;

    while (await_node(s) && cancel_sleep(&s->cancel, transport_pause_ms(failures))) {
        if (leftovers_flush(s, &s->c)) {
            failures = 0;
        } else {
            failures++;
        }
    }
    return NULL;
}

/* Without memory, the lease is left to expire. Without a thread, the next flush removes it. */
static void remember_node(struct leftovers *s, const struct leftover *node)
{
    struct leftover_record *record = malloc(sizeof(*record));

    if (record == NULL) {
        return;
    }
    record->node = *node;
    (void)pthread_mutex_lock(&s->mutex);
    record->next = s->records;
    s->records = record;
    if (!s->has_thread) {
        s->has_thread = thread_create(&s->thread, NULL, run_remover, s) == 0;
    }
    (void)pthread_cond_signal(&s->wake);
    (void)pthread_mutex_unlock(&s->mutex);
}

struct leftovers *leftovers_new(const struct callsign *c)
{
    struct leftovers *s = calloc(1, sizeof(*s));

    if (s == NULL) {
        return NULL;
    }
    cancel_init(&s->cancel, NULL);
    s->c = call_detach(c, &s->cancel);
    s->c.is_inner = true;
    /* A request with a long timeout would notice the end of the outage late. */
    s->c.timeout_ms = CALLSIGN_TIMEOUT_DEFAULT_MS;
    (void)pthread_mutex_init(&s->mutex, NULL);
    thread_cond_init(&s->wake);
    return s;
}

void leftovers_remove(struct leftovers *s, struct callsign *c, const struct leftover *node,
                      struct callsign_answer *a)
{
    if (!remove_node(c, node, a)) {
        remember_node(s, node);
    }
}

bool leftovers_flush(struct leftovers *s, struct callsign *c)
{
    struct callsign_answer a;
    struct leftover node;

    while (peek_node(s, &node)) {
        if (!remove_node(c, &node, &a)) {
            return false;
        }
        forget_node(s, node.entry.node_id);
    }
    return true;
}

void leftovers_free(struct leftovers *s)
{
    if (s == NULL) {
        return;
    }
    cancel_set(&s->cancel);
    (void)pthread_mutex_lock(&s->mutex);
    (void)pthread_cond_signal(&s->wake);
    (void)pthread_mutex_unlock(&s->mutex);
    if (s->has_thread) {
        (void)pthread_join(s->thread, NULL);
    }
    while (s->records != NULL) {
        struct leftover_record *record = s->records;

        s->records = record->next;
        free(record);
    }
    (void)pthread_cond_destroy(&s->wake);
    (void)pthread_mutex_destroy(&s->mutex);
    cancel_fini(&s->cancel);
    free(s);
}
