#include "modules/modstore.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/thread.h"
#include "modules/modstore_internal.h"
#include "peer/net.h"

enum {
    TURN_MS = 250,    /* longest sleep of the thread while work is pending */
    UPKEEP_MS = 5000, /* how often files are compared with the list */
    /* No more frames are queued for a replica while this many bytes wait, so that heartbeats are
     * not delayed. */
    QUEUE_BYTES = 1 << 20,
    FRAME_HEAD_BYTES = MODULE_HASH_BYTES + 8,
};

static void lock(struct modstore *s)
{
    int rv = pthread_mutex_lock(&s->mutex);

    CHECK(rv == 0);
}

static void unlock(struct modstore *s)
{
    int rv = pthread_mutex_unlock(&s->mutex);

    CHECK(rv == 0);
}

static void set_counter(atomic_uint_fast64_t *counter, uint64_t value)
{
    atomic_store_explicit(counter, value, memory_order_relaxed);
}

/* --- Frames ---------------------------------------------------------------------- */

static struct modstore_frame *copy_frame(const struct modstore_frame *head, const void *data)
{
    struct modstore_frame *f = mem_alloc(sizeof *f + head->len);

    *f = *head;
    list_init(&f->link);
    if (data != NULL) {
        memcpy(f->data, data, f->len);
    }
    return f;
}

static void push(struct list *queue, size_t *bytes, struct modstore_frame *f)
{
    *bytes += sizeof *f + f->len;
    list_push_back(queue, &f->link);
}

static struct modstore_frame *pop(struct list *queue, size_t *bytes)
{
    struct list *link = list_pop_front(queue);
    struct modstore_frame *f;

    CHECK(link != NULL);
    f = LIST_ENTRY(link, struct modstore_frame, link);
    *bytes -= sizeof *f + f->len;
    return f;
}

static void drop_frames(struct list *queue, size_t *bytes)
{
    struct modstore_frame *f;

    while (!list_empty(queue)) {
        f = pop(queue, bytes);
        free(f);
    }
}

void modstore_queue(struct modstore *s, const struct modstore_frame *head, const void *data)
{
    lock(s);
    if (s->sending_bytes + head->len <= MODSTORE_FRAMES_MAX) { /* a dropped frame is retried */
        push(&s->sending, &s->sending_bytes, copy_frame(head, data));
    }
    unlock(s);
    s->config.wake_core(s->config.data);
}

/* KEEP is repeated while the thread is busy, and each one would make it read the whole file. */
static bool is_repeated_keep(const struct list *queue, const struct modstore_frame *head)
{
    if (head->type != FRAME_MODULE_KEEP) {
        return false;
    }
    for (struct list *link = queue->next; link != queue; link = link->next) {
        const struct modstore_frame *f = LIST_ENTRY(link, struct modstore_frame, link);

        if (f->type == head->type && f->peer == head->peer &&
            memcmp(f->hash, head->hash, sizeof f->hash) == 0) {
            return true;
        }
    }
    return false;
}

static void receive(struct modstore *s, const struct modstore_frame *head, const void *data)
{
    lock(s);
    if (s->received_bytes + head->len <= MODSTORE_FRAMES_MAX &&
        !is_repeated_keep(&s->received, head)) {
        push(&s->received, &s->received_bytes, copy_frame(head, data));
    }
    unlock(s);
    wakeup_send(&s->wake);
}

enum err modstore_on_frame(struct modstore *s, uint64_t from, const struct frame *f)
{
    struct modstore_frame head = {.peer = from, .type = f->type};
    struct cursor in;
    const uint8_t *hash;

    cursor_init(&in, f->payload, f->payload_len);
    hash = cursor_bytes(&in, sizeof head.hash);
    head.size = cursor_u32(&in);
    head.offset = cursor_u32(&in);
    head.len = cursor_left(&in);
    if (in.bad || head.size == 0 || head.size > MODULE_SIZE_MAX) {
        return ERR_MALFORMED;
    }
    if (head.offset > head.size || head.len > head.size - head.offset) {
        return ERR_MALFORMED;
    }
    if (head.len > 0 && f->type != FRAME_MODULE_PART) {
        return ERR_MALFORMED;
    }
    memcpy(head.hash, hash, sizeof head.hash);
    receive(s, &head, in.at);
    return ERR_OK;
}

/* A replica that cannot be reached counts as one that does not have the module. */
static void on_unsent(struct modstore *s, const struct modstore_frame *f)
{
    if (f->type == FRAME_MODULE_READ) {
        struct modstore_frame missing = *f;

        missing.type = FRAME_MODULE_PART;
        receive(s, &missing, NULL);
    }
}

static bool send_frame(const struct net *net, const struct modstore_frame *f)
{
    struct frame frame = {.type = f->type};
    struct buf b;
    bool sent;

    buf_init(&b, FRAME_PAYLOAD_MAX);
    buf_put(&b, f->hash, sizeof f->hash);
    buf_put_u32(&b, f->size);
    buf_put_u32(&b, f->offset);
    buf_put(&b, f->data, f->len);
    frame.payload = b.data;
    frame.payload_len = b.len;
    sent = net->send(net->impl, f->peer, &frame) == ERR_OK;
    buf_fini(&b);
    return sent;
}

void modstore_send(struct modstore *s, const struct net *net)
{
    struct list later, sending;
    size_t later_bytes = 0, sending_bytes;
    struct modstore_frame *f;

    list_init(&later);
    list_init(&sending);
    lock(s);
    list_splice_back(&sending, &s->sending);
    sending_bytes = s->sending_bytes;
    s->sending_bytes = 0;
    unlock(s);
    while (!list_empty(&sending)) {
        f = pop(&sending, &sending_bytes);
        if (net->queued(net->impl, f->peer) >= QUEUE_BYTES) {
            push(&later, &later_bytes, f);
            continue;
        }
        if (!send_frame(net, f)) {
            on_unsent(s, f);
        }
        free(f);
    }
    if (later_bytes > 0) { /* keep these frames until the links have drained */
        lock(s);
        list_splice_back(&later, &s->sending);
        list_splice_back(&s->sending, &later);
        s->sending_bytes += later_bytes;
        unlock(s);
    }
}

/* --- The list of modules ------------------------------------------------------------ */

void modstore_set_view(struct modstore *s, struct modstore_view *view)
{
    struct modstore_view *old;

    lock(s);
    old = s->new_view;
    s->new_view = view;
    unlock(s);
    free(old);
    wakeup_send(&s->wake);
}

const struct module *modstore_find(const struct modstore *s, uint64_t id)
{
    const struct modules list = {.at = s->view->at, .count = s->view->count};

    return modules_find(&list, id);
}

static bool is_listed(void *data, const uint8_t hash[MODULE_HASH_BYTES])
{
    return modstore_find(data, modules_id(hash)) != NULL;
}

int modstore_open(struct modstore *s, const uint8_t hash[MODULE_HASH_BYTES], int *ret_fd,
                  struct modfile_sum *ret_sum)
{
    int failure = modfile_open(s->folder, hash, ret_fd, ret_sum);

    if (failure == EBADMSG) {
        set_counter(&s->damaged, s->damaged + 1);
        log_event(LOG_ERROR, "module_damaged", "module=%" PRIu64 " folder=%s action=%s",
                  modules_id(hash), LOG_Q(s->folder),
                  LOG_Q("none: the module is fetched from another replica; if this happens again, "
                        "check the "
                        "disk"));
    }
    return failure;
}

bool modstore_verify(struct modstore *s, const uint8_t hash[MODULE_HASH_BYTES])
{
    struct modfile_sum sum;
    int fd;

    if (modstore_open(s, hash, &fd, &sum) != 0) {
        return false;
    }
    (void)close(fd);
    return true;
}

/* Verifies the next file that was not read since the start, so that damage is found while other
 * replicas still have the module. Returns false if no file is left. */
static bool check_one(struct modstore *s)
{
    for (unsigned i = 0; i < s->view->count; i++) {
        const struct module *m = &s->view->at[i];

        if (m->id > s->checked_id) {
            s->checked_id = m->id;
            if (!modstore_verify(s, m->hash)) {
                s->upkeep_ms = 0;
            }
            return true;
        }
    }
    return false;
}

/* Fetches missing modules from other replicas, and removes files that are not in the list. */
static void upkeep(struct modstore *s)
{
    uint64_t missing = 0;

    if (s->upkeep_ms != 0 && s->now_ms - s->upkeep_ms < UPKEEP_MS) {
        return;
    }
    s->upkeep_ms = s->now_ms;
    for (unsigned i = 0; i < s->view->count; i++) {
        const struct module *m = &s->view->at[i];

        if (!modfile_exists(s->folder, m)) {
            missing++;
            (void)modstore_fetch(s, m->hash, m->size, 0);
        }
    }
    if (s->view->up_to_date) {
        (void)modfile_sweep(s->folder, MODSTORE_UNLISTED_S, is_listed, s);
    }
    set_counter(&s->modules, s->view->count);
    set_counter(&s->bytes, s->view->bytes);
    set_counter(&s->missing, missing);
}

/* --- The thread ------------------------------------------------------------------------ */

void modstore_ask(struct modstore *s, struct modstore_ask *ask)
{
    CHECK(!ask->waits);
    verdict_clear(&ask->request.verdict);
    list_init(&ask->request.link);
    ask->waits = true;
    ask->answered = false;
    s->asked++;
    service_submit(s->port, &ask->request);
    service_flush(s->port);
}

static void collect(struct modstore *s)
{
    struct list answers;

    list_init(&answers);
    service_collect(s->port, &answers);
    while (!list_empty(&answers)) {
        struct list *link = list_pop_front(&answers);
        struct modstore_ask *ask = LIST_ENTRY(link, struct modstore_ask, request.link);

        ask->waits = false;
        ask->answered = true;
        s->asked--;
    }
}

static void take_view(struct modstore *s, struct modstore_view *view)
{
    if (view != NULL) {
        free(s->view);
        s->view = view;
        s->upkeep_ms = 0;
    }
}

/* Takes new jobs, frames, responses and the view. Returns true if the thread must exit. */
static bool take_input(struct modstore *s)
{
    struct list frames;
    size_t bytes;
    struct modstore_frame *f;
    struct modstore_view *view;
    bool ending;

    list_init(&frames);
    collect(s); /* runs first, so that the view below is at least as new as the responses */
    lock(s);
    list_splice_back(&s->jobs, &s->new_jobs);
    list_splice_back(&frames, &s->received);
    bytes = s->received_bytes;
    s->received_bytes = 0;
    view = s->new_view;
    s->new_view = NULL;
    ending = s->ending;
    unlock(s);
    take_view(s, view);
    while (!list_empty(&frames)) {
        f = pop(&frames, &bytes);
        if (f->type == FRAME_MODULE_KEPT) {
            modstore_jobs_on_kept(s, f);
        } else {
            modstore_fetch_on_frame(s, f);
        }
        free(f);
    }
    return ending;
}

static bool is_idle(const struct modstore *s)
{
    return list_empty(&s->jobs) && list_empty(&s->fetches) && list_empty(&s->uses);
}

static int poll_timeout_ms(const struct modstore *s, bool has_more_work)
{
    if (has_more_work) {
        return 0;
    }
    return is_idle(s) ? UPKEEP_MS : TURN_MS;
}

static void on_answered(void *data)
{
    const struct modstore *s = data;

    wakeup_send(&s->wake);
}

static void *run(void *data)
{
    struct modstore *s = data;
    struct pollfd wake = {.fd = s->wake.fd, .events = POLLIN};
    bool more = false;

    (void)pthread_setname_np(pthread_self(), "callsign-mods");
    s->port = service_attach(s->config.service, on_answered, s);
    (void)modfile_prepare(s->folder);
    for (;;) {
        (void)poll(&wake, 1, poll_timeout_ms(s, more));
        wakeup_take(&s->wake);
        s->now_ms = clock_awake_ms();
        if (take_input(s)) {
            if (s->asked == 0) {
                break;
            }
            more = false; /* wait for the core's remaining responses */
            continue;
        }
        upkeep(s);
        modstore_fetch_turn(s);
        modstore_jobs_turn(s);
        more = check_one(s);
    }
    service_detach(s->port);
    atomic_store_explicit(&s->ended, true, memory_order_release);
    s->config.wake_core(s->config.data);
    return NULL;
}

/* --- Life --------------------------------------------------------------------------------- */

struct modstore *modstore_start(const struct modstore_config *config)
{
    struct modstore *s = mem_zalloc(1, sizeof *s);
    bool has_wakeup;
    int rv;

    s->config = *config;
    (void)snprintf(s->folder, sizeof s->folder, "%s", config->folder);
    s->config.folder = s->folder;
    s->view = mem_zalloc(1, sizeof *s->view);
    list_init(&s->new_jobs);
    list_init(&s->received);
    list_init(&s->sending);
    list_init(&s->jobs);
    list_init(&s->fetches);
    list_init(&s->uses);
    rv = pthread_mutex_init(&s->mutex, NULL);
    CHECK(rv == 0);
    has_wakeup = wakeup_open(&s->wake);
    CHECK(has_wakeup);
    thread_start(&s->thread, run, s);
    return s;
}

int modstore_new_file(const struct modstore *s, struct modfile *ret)
{
    return modfile_new(s->folder, ret);
}

int modstore_write_file(const struct modstore *s, const struct modfile *f, const void *bytes,
                        size_t n)
{
    return modfile_write(f, bytes, n, s->config.spare_bytes);
}

void modstore_submit(struct modstore *s, struct modstore_job *j)
{
    list_init(&j->link);
    lock(s);
    list_push_back(&s->new_jobs, &j->link);
    unlock(s);
    wakeup_send(&s->wake);
}

bool modstore_done(struct modstore *s, const struct modstore_job *j)
{
    bool done;

    lock(s);
    done = j->done;
    unlock(s);
    return done;
}

void modstore_free_job(struct modstore_job *j)
{
    if (j != NULL && j->adds) {
        modfile_drop(&j->file);
    } else if (j != NULL && j->file.fd >= 0) {
        (void)close(j->file.fd);
    }
    free(j);
}

/* The wake-up is sent under the mutex. The HTTP thread needs the mutex to see `done`, so it cannot
 * exit and close `wake` before that. */
void modstore_give_back(struct modstore *s, struct modstore_job *j)
{
    list_remove(&j->link);
    lock(s);
    j->done = true;
    wakeup_send(j->wake);
    unlock(s);
}

void modstore_get_stats(const struct modstore *s, struct modstore_stats *ret)
{
    *ret = (struct modstore_stats){.modules = s->modules,
                                   .bytes = s->bytes,
                                   .missing = s->missing,
                                   .fetched = s->fetched,
                                   .damaged = s->damaged};
}

void modstore_end(struct modstore *s)
{
    lock(s);
    s->ending = true;
    unlock(s);
    wakeup_send(&s->wake);
}

bool modstore_ended(const struct modstore *s)
{
    return atomic_load_explicit(&s->ended, memory_order_acquire);
}

static void free_uses(struct modstore *s)
{
    while (!list_empty(&s->uses)) {
        struct list *link = list_pop_front(&s->uses);
        struct modstore_use *u = LIST_ENTRY(link, struct modstore_use, link);

        verdict_clear(&u->ask.request.verdict);
        free(u);
    }
}

void modstore_free(struct modstore *s)
{
    int rv;

    if (s == NULL) {
        return;
    }
    modstore_end(s);
    rv = pthread_join(s->thread, NULL);
    CHECK(rv == 0);
    CHECK(list_empty(&s->jobs) && list_empty(&s->new_jobs));
    modstore_fetch_fini(s);
    free_uses(s);
    drop_frames(&s->received, &s->received_bytes);
    drop_frames(&s->sending, &s->sending_bytes);
    free(s->view);
    free(s->new_view);
    wakeup_close(&s->wake);
    rv = pthread_mutex_destroy(&s->mutex);
    CHECK(rv == 0);
    free(s);
}
