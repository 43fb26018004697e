/*
 * Reading a module from other replicas:
 *
 *   READ offset -> PART, written to the file -> READ the next offset ... -> hash is right -> kept
 *
 * Only one part is on its way at a time, so a module never fills the queue of a link. The replica
 * that sends keeps no state. If it does not answer or lacks the module, the next one is asked for
 * the rest.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "modules/modstore_internal.h"

enum {
    FETCHES_MAX = 4,
    PART_BYTES = 256 << 10,
    COMPLAIN_MS = 60000,
    ANSWER_MS = 5000, /* time to wait for a part before asking the next replica */
};

struct modstore_fetch {
    struct list link;
    uint8_t hash[MODULE_HASH_BYTES];
    uint32_t size;
    struct modfile file;
    uint32_t received; /* bytes */
    uint64_t from;     /* the replica that is asked */
    uint64_t asked_ms;
    uint64_t asker;      /* the replica that wants this one to have the module, or 0 */
    unsigned refusals;   /* replicas asked since the last part arrived */
    unsigned bad_hashes; /* complete downloads with a wrong hash */
};

static struct modstore_fetch *find(const struct modstore *s, const uint8_t hash[MODULE_HASH_BYTES])
{
    for (struct list *link = s->fetches.next; link != &s->fetches; link = link->next) {
        struct modstore_fetch *t = LIST_ENTRY(link, struct modstore_fetch, link);

        if (memcmp(t->hash, hash, sizeof t->hash) == 0) {
            return t;
        }
    }
    return NULL;
}

bool modstore_fetches(const struct modstore *s, const uint8_t hash[MODULE_HASH_BYTES])
{
    return find(s, hash) != NULL;
}

/* --- Responses ----------------------------------------------------------------------- */

static void tell_kept(struct modstore *s, uint64_t asker, const uint8_t hash[MODULE_HASH_BYTES],
                      uint32_t size, bool kept)
{
    struct modstore_frame f = {
        .peer = asker, .type = FRAME_MODULE_KEPT, .size = size, .offset = kept ? 0 : 1};

    memcpy(f.hash, hash, sizeof f.hash);
    modstore_queue(s, &f, NULL);
}

/* Responds to READ with one part of a module, or with an empty part if it cannot be read. */
static void send_part(struct modstore *s, const struct modstore_frame *ask)
{
    struct modstore_frame part = *ask;
    uint8_t *bytes = mem_alloc(PART_BYTES);
    size_t n = ask->size - ask->offset;
    int failure;

    n = MIN(n, PART_BYTES);
    failure = modfile_read_part(s->folder, ask->hash, ask->offset, bytes, n);
    part.type = FRAME_MODULE_PART;
    part.len = failure == 0 ? n : 0;
    modstore_queue(s, &part, bytes);
    free(bytes);
    /* The reader verifies what it gets. This check only finds damage of the local copy. It comes
     * last, because on a slow disk it takes longer than the reader waits for a part. */
    if (failure != 0 || ask->offset + n == ask->size) {
        (void)modstore_verify(s, ask->hash);
    }
}

/* Handles KEEP: confirms that the module is on disk, or starts to fetch it. */
static void on_keep(struct modstore *s, const struct modstore_frame *f)
{
    struct modfile_sum sum;
    int fd;

    if (modstore_fetches(s, f->hash) || modstore_open(s, f->hash, &fd, &sum) != 0) {
        (void)modstore_fetch(s, f->hash, f->size, f->peer);
        return;
    }
    (void)futimens(fd, NULL); /* protects a file that is not listed yet (invariant 2) */
    (void)close(fd);
    tell_kept(s, f->peer, f->hash, f->size, true);
}

/* --- Reading --------------------------------------------------------------------------- */

static void ask_part(struct modstore *s, struct modstore_fetch *t)
{
    struct modstore_frame f = {
        .peer = t->from, .type = FRAME_MODULE_READ, .size = t->size, .offset = t->received};

    memcpy(f.hash, t->hash, sizeof f.hash);
    t->asked_ms = s->now_ms;
    modstore_queue(s, &f, NULL);
}

/* Ends a fetch. `failure` is 0 or an errno. ENOENT means that no reachable replica has the
 * module. */
static void finish_fetch(struct modstore *s, struct modstore_fetch *t, int failure)
{
    modfile_drop(&t->file);
    if (failure == 0) {
        atomic_fetch_add_explicit(&s->fetched, 1, memory_order_relaxed);
        s->upkeep_ms = 0; /* count the missing modules again */
    } else if (failure != ENOENT && log_due(&s->complained_ms, s->now_ms, COMPLAIN_MS)) {
        log_event(LOG_ERROR, "module_not_written", "module=%" PRIu64 " why=%s folder=%s",
                  modules_id(t->hash), LOG_Q(strerror(failure)), LOG_Q(s->folder));
    }
    if (t->asker != 0 && failure != ENOENT) {
        tell_kept(s, t->asker, t->hash, t->size, failure == 0);
    }
    list_remove(&t->link);
    free(t);
}

static unsigned count_others(const struct modstore *s)
{
    unsigned count = 0;

    for (unsigned i = 0; i < s->view->members_count; i++) {
        if (s->view->members[i] != s->config.replica_id) {
            count++;
        }
    }
    return count;
}

/* Returns the member after `id`, skipping this replica, or 0 if there is no other member. */
static uint64_t member_after(const struct modstore *s, uint64_t id)
{
    const struct modstore_view *v = s->view;
    unsigned at = 0;

    while (at < v->members_count && v->members[at] != id) {
        at++;
    }
    for (unsigned i = 1; i <= v->members_count; i++) {
        uint64_t next = v->members[(at + i) % v->members_count];

        if (next != s->config.replica_id) {
            return next;
        }
    }
    return 0;
}

static void ask_next(struct modstore *s, struct modstore_fetch *t)
{
    t->from = member_after(s, t->from);
    t->refusals++;
    if (t->from == 0 || t->refusals > count_others(s)) {
        finish_fetch(s, t, ENOENT);
    } else {
        ask_part(s, t);
    }
}

static void complete(struct modstore *s, struct modstore_fetch *t)
{
    struct modfile_sum sum;
    int failure = modfile_read(t->file.fd, &sum);

    if (failure == 0 && memcmp(sum.hash, t->hash, sizeof t->hash) != 0) {
        t->received = 0;
        t->bad_hashes++;
        if (t->bad_hashes > count_others(s)) {
            finish_fetch(s, t, ENOENT);
        } else if (ftruncate(t->file.fd, 0) != 0 || lseek(t->file.fd, 0, SEEK_SET) != 0) {
            finish_fetch(s, t, errno);
        } else {
            ask_next(s, t);
        }
        return;
    }
    if (failure == 0) {
        failure = modfile_keep(&t->file, s->folder, t->hash);
    }
    finish_fetch(s, t, failure);
}

static void on_part(struct modstore *s, const struct modstore_frame *f)
{
    struct modstore_fetch *t = find(s, f->hash);
    int failure;

    if (t == NULL || f->peer != t->from || f->offset != t->received) {
        return; /* ignore a late response */
    }
    if (f->len == 0) {
        ask_next(s, t);
        return;
    }
    failure = modstore_write_file(s, &t->file, f->data, f->len);
    if (failure != 0) {
        finish_fetch(s, t, failure);
    } else {
        t->received += (uint32_t)f->len;
        t->refusals = 0;
        if (t->received < t->size) {
            ask_part(s, t);
        } else {
            complete(s, t);
        }
    }
}

bool modstore_fetch(struct modstore *s, const uint8_t hash[MODULE_HASH_BYTES], uint32_t size,
                    uint64_t from)
{
    struct modstore_fetch *t = find(s, hash);
    unsigned count = 0;
    int failure;

    if (t != NULL) {
        if (from != 0) {
            t->asker = from;
        }
        return true;
    }
    for (struct list *link = s->fetches.next; link != &s->fetches; link = link->next) {
        count++;
    }
    if (count == FETCHES_MAX) {
        return false;
    }
    t = mem_zalloc(1, sizeof *t);
    t->size = size;
    t->asker = from;
    memcpy(t->hash, hash, sizeof t->hash);
    list_push_back(&s->fetches, &t->link);
    failure = modfile_new(s->folder, &t->file);
    /* A copy that cannot be completed would take the space that smaller modules need. */
    if (failure == 0 && !modfile_fits(&t->file, size, s->config.spare_bytes)) {
        failure = ENOSPC;
    }
    if (failure != 0) {
        finish_fetch(s, t, failure);
    } else if (from == 0) {
        t->from = s->config.replica_id;
        ask_next(s, t);
    } else {
        t->from = from;
        ask_part(s, t);
    }
    return true;
}

/* --- All ---------------------------------------------------------------------------------- */

void modstore_fetch_on_frame(struct modstore *s, const struct modstore_frame *f)
{
    if (f->type == FRAME_MODULE_READ) {
        send_part(s, f);
    } else if (f->type == FRAME_MODULE_PART) {
        on_part(s, f);
    } else {
        on_keep(s, f);
    }
}

void modstore_fetch_turn(struct modstore *s)
{
    struct list *next;

    for (struct list *link = s->fetches.next; link != &s->fetches; link = next) {
        struct modstore_fetch *t = LIST_ENTRY(link, struct modstore_fetch, link);

        next = link->next;
        if (s->now_ms - t->asked_ms >= ANSWER_MS) {
            ask_next(s, t);
        }
    }
}

void modstore_fetch_fini(struct modstore *s)
{
    while (!list_empty(&s->fetches)) {
        struct list *link = list_pop_front(&s->fetches);
        struct modstore_fetch *t = LIST_ENTRY(link, struct modstore_fetch, link);

        modfile_drop(&t->file);
        free(t);
    }
}
