/*
 * There is one queue in each direction. All ports share the inbox: a port collects its requests and
 * adds them under the service's mutex. Each port has its own outbox, to which the core adds answers
 * under the port's mutex. A thread that adds to an empty queue wakes the other side. This is
 * enough, because the other side always takes the whole queue.
 *
 * While the service drains, new reads and writes are refused without the core: they go directly to
 * the port's outbox. The state of the cluster and the counters stay available.
 *
 * Which ports follow the history is under the service's mutex. So each change is either readable
 * when service_follow() returns, or a later service_changed() wakes the port.
 */
#include "service.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/address.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "runtime_list.h"
#include "usage.h"

struct service_port {
    struct service *service;
    service_wake_cb wake;
    void *data;
    struct list submitted;     /* not flushed yet; used only by the HTTP thread */
    struct list answering;     /* answered, not published yet; used only by the core */
    struct list answered_link; /* in `answered` of the service while there are answers; used only by
                                * the core */
    struct list link;          /* in `ports` of the service, protected by its mutex */
    bool follows;              /* wakes for changes of the history; protected by the mutex of the
                                * service */
    pthread_mutex_t waking;    /* held until the wake-up was sent; taken before mutex */
    pthread_mutex_t mutex;
    struct list outbox; /* protected by mutex */
};

struct service {
    uint64_t replica_id;
    service_wake_cb wake_core;
    void *data;
    atomic_uint_fast64_t beat_ms;
    atomic_uint_fast64_t confirmed_ms, stale_from_ms;
    atomic_int_fast64_t time_base_ms;
    atomic_bool time_is_set, time_is_disputed;
    atomic_bool draining;
    struct list answered; /* ports with answers to publish; used only by the core */
    struct history *history;
    struct modstore *modules;
    struct usage_board *usage; /* owned */
    pthread_mutex_t mutex;
    struct list inbox; /* protected by mutex */
    struct list ports; /* protected by mutex */
    pthread_mutex_t runtime_list_mutex;
    struct runtime_list *runtime_list;      /* owned; protected by runtime_list_mutex */
    struct vault vault;                     /* protected by runtime_list_mutex */
    atomic_uint_fast64_t vault_changes;     /* changed under runtime_list_mutex */
    struct service_addresses addresses;     /* changed by the core, under runtime_list_mutex */
    atomic_uint_fast64_t addresses_changes; /* changed under runtime_list_mutex */
};

static void init_mutex(pthread_mutex_t *m)
{
    const int rv = pthread_mutex_init(m, NULL);

    CHECK(rv == 0);
}

static void destroy_mutex(pthread_mutex_t *m)
{
    const int rv = pthread_mutex_destroy(m);

    CHECK(rv == 0);
}

static void lock(pthread_mutex_t *m)
{
    const int rv = pthread_mutex_lock(m);

    CHECK(rv == 0);
}

static void unlock(pthread_mutex_t *m)
{
    const int rv = pthread_mutex_unlock(m);

    CHECK(rv == 0);
}

struct service *service_new(uint64_t replica_id, service_wake_cb wake_core, void *data)
{
    struct service *s = mem_zalloc(1, sizeof *s);

    s->replica_id = replica_id;
    s->wake_core = wake_core;
    s->data = data;
    list_init(&s->inbox);
    list_init(&s->answered);
    list_init(&s->ports);
    init_mutex(&s->mutex);
    init_mutex(&s->runtime_list_mutex);
    s->runtime_list = runtime_list_empty();
    s->usage = usage_board_new();
    return s;
}

void service_free(struct service *s)
{
    if (s == NULL) {
        return;
    }
    CHECK(list_empty(&s->ports));
    CHECK(list_empty(&s->inbox) && list_empty(&s->answered));
    destroy_mutex(&s->mutex);
    destroy_mutex(&s->runtime_list_mutex);
    runtime_list_release(s->runtime_list);
    vault_fini(&s->vault);
    usage_board_free(s->usage);
    free(s);
}

/* --- The HTTP thread's side ----------------------------------------------- */

struct service_port *service_attach(struct service *s, service_wake_cb wake, void *data)
{
    struct service_port *p = mem_zalloc(1, sizeof *p);

    p->service = s;
    p->wake = wake;
    p->data = data;
    list_init(&p->submitted);
    list_init(&p->answering);
    list_init(&p->answered_link);
    list_init(&p->link);
    list_init(&p->outbox);
    init_mutex(&p->waking);
    init_mutex(&p->mutex);
    lock(&s->mutex);
    list_push_back(&s->ports, &p->link);
    unlock(&s->mutex);
    return p;
}

void service_detach(struct service_port *p)
{
    lock(&p->service->mutex);
    list_remove(&p->link);
    unlock(&p->service->mutex);
    /* The core may still be inside the call that handed the last answers over. */
    lock(&p->waking);
    CHECK(list_empty(&p->submitted) && list_empty(&p->answering) && list_empty(&p->outbox));
    unlock(&p->waking);
    destroy_mutex(&p->waking);
    destroy_mutex(&p->mutex);
    free(p);
}

/* Hands `answered` over to the port's thread. service_detach() waits for `waking`, so the port
 * outlives the call. The woken thread takes only `mutex`, and does not have to wait for it. */
static void hand_over(struct service_port *p, struct list *answered)
{
    bool was_empty;

    lock(&p->waking);
    lock(&p->mutex);
    was_empty = list_empty(&p->outbox);
    list_splice_back(&p->outbox, answered);
    unlock(&p->mutex);
    if (was_empty) {
        p->wake(p->data);
    }
    unlock(&p->waking);
}

static void refuse(struct service_port *p, struct service_request *r)
{
    struct list refused;

    r->err = ERR_SHUTTING_DOWN;
    r->revision = 0;
    r->leader_id = 0;
    list_init(&refused);
    list_push_back(&refused, &r->link);
    hand_over(p, &refused);
}

void service_submit(struct service_port *p, struct service_request *r)
{
    r->port = p;
    if (!service_op_reports(r->op) && service_draining(p->service)) {
        refuse(p, r);
        return;
    }
    list_push_back(&p->submitted, &r->link);
}

void service_flush(struct service_port *p)
{
    struct service *s = p->service;
    bool was_empty;

    if (list_empty(&p->submitted)) {
        return;
    }
    lock(&s->mutex);
    was_empty = list_empty(&s->inbox);
    list_splice_back(&s->inbox, &p->submitted);
    unlock(&s->mutex);
    if (was_empty) {
        s->wake_core(s->data);
    }
}

void service_collect(struct service_port *p, struct list *ret_answered)
{
    lock(&p->mutex);
    list_splice_back(ret_answered, &p->outbox);
    unlock(&p->mutex);
}

void service_follow(struct service_port *p, bool on)
{
    lock(&p->service->mutex);
    p->follows = on;
    unlock(&p->service->mutex);
}

uint64_t service_replica_id(const struct service *s)
{
    return s->replica_id;
}

uint64_t service_time_ms(const struct service *s)
{
    int64_t time_ms;

    if (s == NULL || !atomic_load(&s->time_is_set)) {
        return clock_wall_ms();
    }
    time_ms = (int64_t)clock_now_ms() + atomic_load(&s->time_base_ms);
    return (uint64_t)MAX(time_ms, 0);
}

uint64_t service_time_s(const struct service *s)
{
    return service_time_ms(s) / 1000;
}

bool service_time_is_agreed(const struct service *s)
{
    return !atomic_load(&s->time_is_disputed);
}

uint64_t service_core_beat_ms(const struct service *s)
{
    return atomic_load_explicit(&s->beat_ms, memory_order_relaxed);
}

uint64_t service_confirmed_ms(const struct service *s)
{
    return atomic_load_explicit(&s->confirmed_ms, memory_order_acquire);
}

uint64_t service_stale_from_ms(const struct service *s)
{
    return atomic_load_explicit(&s->stale_from_ms, memory_order_relaxed);
}

bool service_draining(const struct service *s)
{
    return atomic_load_explicit(&s->draining, memory_order_acquire);
}

struct history *service_history(const struct service *s)
{
    return s->history;
}

struct modstore *service_modules(const struct service *s)
{
    return s->modules;
}

struct usage_board *service_usage(const struct service *s)
{
    return s->usage;
}

struct runtime_list *service_runtime_list(const struct service_port *p)
{
    struct service *s = p->service;
    struct runtime_list *held;

    lock(&s->runtime_list_mutex);
    held = runtime_list_hold(s->runtime_list);
    unlock(&s->runtime_list_mutex);
    return held;
}

uint64_t service_addresses_changes(const struct service *s)
{
    return atomic_load_explicit(&s->addresses_changes, memory_order_acquire);
}

uint64_t service_get_addresses(struct service *s, struct service_addresses *ret_addresses)
{
    uint64_t changes;

    lock(&s->runtime_list_mutex);
    *ret_addresses = s->addresses;
    changes = service_addresses_changes(s);
    unlock(&s->runtime_list_mutex);
    return changes;
}

uint64_t service_vault_changes(const struct service *s)
{
    return atomic_load_explicit(&s->vault_changes, memory_order_acquire);
}

uint64_t service_vault(struct service *s, struct vault *ret_vault)
{
    uint64_t changes;

    lock(&s->runtime_list_mutex);
    vault_copy(ret_vault, &s->vault);
    changes = service_vault_changes(s);
    unlock(&s->runtime_list_mutex);
    return changes;
}

/* --- The core thread's side -------------------------------------------------- */

void service_take(struct service *s, struct list *ret_requests)
{
    lock(&s->mutex);
    list_splice_back(ret_requests, &s->inbox);
    unlock(&s->mutex);
}

void service_answer(struct service_request *r)
{
    struct service_port *p = r->port;

    if (list_empty(&p->answering)) {
        list_push_back(&p->service->answered, &p->answered_link);
    }
    list_push_back(&p->answering, &r->link);
}

void service_publish(struct service *s)
{
    while (!list_empty(&s->answered)) {
        struct list *link = list_pop_front(&s->answered);
        struct service_port *p = LIST_ENTRY(link, struct service_port, answered_link);

        hand_over(p, &p->answering);
    }
}

void service_set_time(struct service *s, int64_t base_ms, bool is_agreed)
{
    atomic_store(&s->time_base_ms, base_ms);
    atomic_store(&s->time_is_set, true);
    atomic_store(&s->time_is_disputed, !is_agreed);
}

void service_beat(struct service *s, uint64_t now_ms)
{
    atomic_store_explicit(&s->beat_ms, now_ms, memory_order_relaxed);
}

void service_confirm(struct service *s, uint64_t confirmed_ms, uint64_t stale_from_ms)
{
    atomic_store_explicit(&s->confirmed_ms, confirmed_ms, memory_order_release);
    atomic_store_explicit(&s->stale_from_ms, stale_from_ms, memory_order_relaxed);
}

void service_set_draining(struct service *s)
{
    atomic_store_explicit(&s->draining, true, memory_order_release);
}

void service_set_history(struct service *s, struct history *h)
{
    s->history = h;
}

void service_set_modules(struct service *s, struct modstore *modules)
{
    s->modules = modules;
}

static void wake_ports(struct service *s, bool followers_only)
{
    lock(&s->mutex);
    for (struct list *link = s->ports.next; link != &s->ports; link = link->next) {
        struct service_port *p = LIST_ENTRY(link, struct service_port, link);

        if (p->follows || !followers_only) {
            p->wake(p->data);
        }
    }
    unlock(&s->mutex);
}

void service_changed(struct service *s)
{
    wake_ports(s, true);
}

void service_set_runtime_list(struct service *s, struct runtime_list *runtime_list)
{
    struct runtime_list *old;

    lock(&s->runtime_list_mutex);
    old = s->runtime_list;
    s->runtime_list = runtime_list;
    unlock(&s->runtime_list_mutex);
    runtime_list_release(old);
    wake_ports(s, false);
}

void service_set_addresses(struct service *s, const struct service_addresses *addresses)
{
    if (addresses->version == s->addresses.version &&
        strcmp(addresses->identity, s->addresses.identity) == 0) {
        return;
    }
    lock(&s->runtime_list_mutex);
    s->addresses = *addresses;
    atomic_fetch_add_explicit(&s->addresses_changes, 1, memory_order_release);
    unlock(&s->runtime_list_mutex);
}

void service_set_vault(struct service *s, const struct vault *vault)
{
    lock(&s->runtime_list_mutex);
    vault_copy(&s->vault, vault);
    atomic_fetch_add_explicit(&s->vault_changes, 1, memory_order_release);
    unlock(&s->runtime_list_mutex);
    wake_ports(s, false);
}

bool service_members_valid(const struct service_members *m)
{
    struct address ignored;

    if (m->id == 0 || m->id > INT64_MAX) {
        return false;
    }
    return m->op != SERVICE_MEMBERS_ADD ||
           (address_parse(m->peer_address, &ignored) && address_parse(m->http_address, &ignored));
}

/* --- Results --- */

void service_request_drop_results(struct service_request *r)
{
    verdict_clear(&r->verdict);
    free(r->page);
    r->page = NULL;
    free(r->values);
    r->values = NULL;
    free(r->nodes);
    r->nodes = NULL;
    free(r->locks);
    r->locks = NULL;
    free(r->singletons);
    r->singletons = NULL;
    free(r->drains);
    r->drains = NULL;
    hosts_fini(&r->hosts);
    free(r->environments);
    r->environments = NULL;
    free(r->cluster);
    r->cluster = NULL;
    free(r->metrics);
    r->metrics = NULL;
    registry_view_free(r->view);
    r->view = NULL;
}

/* --- Pages --- */

size_t service_page_texts_bytes(const struct service_list *list)
{
    size_t each = COMMAND_NAME_MAX;

    if (list->with_addresses) {
        each += COMMAND_ADDRESS_MAX;
    }
    if (list->with_attributes) {
        each += COMMAND_ATTRIBUTES_MAX;
    }
    return MIN(list->limit * each, SERVICE_PAGE_NAMES_MAX);
}

size_t service_folder_len(const struct service_list *list, const char *key, size_t key_len)
{
    const size_t start = list->prefix_len;
    const char *found;

    if (list->separator_len == 0 || key_len <= start) {
        return 0;
    }
    if (start > 0 && memcmp(key, list->prefix, start) != 0) {
        return 0;
    }
    found = memmem(key + start, key_len - start, list->separator, list->separator_len);
    if (found == NULL) {
        return 0;
    }
    return (size_t)(found - key) + list->separator_len;
}

size_t service_page_bytes(const struct service_list *list)
{
    size_t each = sizeof(struct entry);

    if (list->with_addresses) {
        each += sizeof(struct service_address);
    }
    return sizeof(struct service_page) + list->limit * each + service_page_texts_bytes(list);
}

/* --- Claims --- */

bool service_claim_granted(const struct service_request *r)
{
    return r->op == SERVICE_WRITE && r->err == ERR_OK && !r->verdict.has_owner &&
           r->verdict.claim.id != 0;
}

uint64_t service_claim_left_ms(const struct service_request *r, uint64_t now_ms)
{
    uint64_t since_ms = r->proposed_ms + SERVICE_CLAIM_GRACE_MS, ttl_ms = r->command.claim.ttl_ms;

    if (r->proposed_ms == 0 || now_ms <= since_ms) {
        return ttl_ms;
    }
    return ttl_ms - MIN(now_ms - since_ms, ttl_ms);
}

bool service_claim_return(struct service_request *r)
{
    bool keyed = r->claim_wait.keyed || (r->command.flags & COMMAND_KEYED) != 0;

    /* A request with an idempotency key may be repeated through any replica. If it had to wait for
     * the claim it keeps its place; otherwise it gets the same response again. */
    if (!service_claim_granted(r) || (keyed && r->claim_wait.by == 0)) {
        return false;
    }
    r->command = (struct command){
        .op = COMMAND_CLAIM_ABORT,
        .claim = {.id = r->verdict.claim.id, .nonce = r->verdict.claim.nonce},
    };
    if (keyed) {
        r->command.op = COMMAND_CLAIM_OPEN;
        r->command.claim.by = r->claim_wait.by;
    }
    r->wait_ms = 0;
    r->since_ms = 0;
    return true;
}

const struct service_catchup_cause *service_catchup_cause(enum catchup_cause cause)
{
    static const struct service_catchup_cause causes[] = {
        [CATCHUP_SLOW] = {"slow", "catchup_too_slow",
                          "it does not receive faster than the cluster writes",
                          "give it a faster link or disk, or reduce the writes"},
        [CATCHUP_RESTARTS] = {"restarts", "catchup_restarts",
                              "the transfer of the snapshot has begun at least three times",
                              "look for lost connections, restarts and disk errors in both logs"},
        [CATCHUP_UNREADABLE] = {"snapshot_unreadable", "catchup_blocked",
                                "the leader cannot read its snapshot",
                                "check the leader's disk, or let another replica lead"},
    };

    return &causes[cause];
}

const char *service_catchup_phase(enum catchup_phase phase)
{
    switch (phase) {
    case CATCHUP_NONE:
        break;
    case CATCHUP_SEARCHING:
    case CATCHUP_READING:
        return "preparing";
    case CATCHUP_SENDING:
        return "snapshot";
    case CATCHUP_INSTALLING:
        return "installing";
    case CATCHUP_ENTRIES:
        return "entries";
    }
    return "";
}
