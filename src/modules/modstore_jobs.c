#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "modules/modstore_internal.h"

enum {
    CORE_MS = 2000,    /* time limit for a request to the core */
    LEVEL_MS = 1000,   /* a new cluster needs less than this to reach its feature level */
    LEADER_MS = 10000, /* an ADD fails after this time if no leader is known */
    AGAIN_MS = 1000,   /* an unanswered KEEP is retried after this time */
    REFUSED_MS = 100,  /* a refused command is retried after this time */
    USE_AGAIN_MS = 1000,
};

static void end_job(struct modstore *s, struct modstore_job *j, enum err err, const char *why)
{
    verdict_clear(&j->ask.request.verdict);
    j->err = err;
    (void)snprintf(j->why, sizeof j->why, "%s", why);
    modstore_give_back(s, j);
}

/* --- Uses ------------------------------------------------------------------------- */

/* A module may be deleted once all nodes that joined before its last use have left. So a use is
 * written to the log if any node has joined since the previous use. It does not matter which node
 * loads the module. */
static void note_use(struct modstore *s, const struct module *m)
{
    struct modstore_use *u;

    if (m->used >= s->view->newest) {
        return;
    }
    for (struct list *link = s->uses.next; link != &s->uses; link = link->next) {
        u = LIST_ENTRY(link, struct modstore_use, link);
        if (u->id == m->id) {
            u->since = s->view->newest;
            return;
        }
    }
    u = mem_zalloc(1, sizeof *u);
    u->id = m->id;
    u->since = s->view->newest;
    list_push_back(&s->uses, &u->link);
}

static void step_use(struct modstore *s, struct modstore_use *u)
{
    const struct module *m = modstore_find(s, u->id);
    struct service_request *r = &u->ask.request;

    if (u->ask.waits) {
        return;
    }
    if (m == NULL || m->used >= u->since) {
        verdict_clear(&r->verdict);
        list_remove(&u->link);
        free(u);
    } else if (s->now_ms >= u->again_ms) {
        u->again_ms = s->now_ms + USE_AGAIN_MS;
        r->op = SERVICE_WRITE;
        r->command = (struct command){.op = COMMAND_MODULE_USE, .control.module_id = u->id};
        r->timeout_ms = CORE_MS;
        modstore_ask(s, &u->ask);
    }
}

/* --- Getting a module --------------------------------------------------------------- */

/* This replica may lag, so it does a linearizable read before it reports a module as unknown. */
static void confirm_unknown(struct modstore *s, struct modstore_job *j)
{
    struct service_request *r = &j->ask.request;

    if (!j->ask.answered) {
        r->op = SERVICE_READ;
        r->command = (struct command){.op = COMMAND_GET, .name = "module", .name_len = 6};
        r->consistency = SERVICE_LINEARIZABLE;
        r->timeout_ms = CORE_MS;
        modstore_ask(s, &j->ask);
    } else if (r->err == ERR_OK || r->err == ERR_PROCESS_NOT_FOUND) {
        end_job(s, j, ERR_MODULE_NOT_FOUND, "");
    } else {
        end_job(s, j, r->err, "");
    }
}

static void step_get(struct modstore *s, struct modstore_job *j)
{
    const struct module *m = modstore_find(s, j->id);
    int failure;

    if (m == NULL) {
        confirm_unknown(s, j);
        return;
    }
    if (modstore_fetches(s, m->hash)) {
        j->begun = true;
        return;
    }
    failure = modstore_open(s, m->hash, &j->file.fd, &j->sum);
    if (failure == 0) {
        note_use(s, m);
        end_job(s, j, ERR_OK, "");
    } else if (failure != ENOENT && failure != EBADMSG) {
        end_job(s, j, ERR_MODULE_FAILED, strerror(failure));
    } else if (j->begun) {
        end_job(s, j, ERR_MODULE_FAILED,
                "this replica does not have the module, and could not get it from another one");
    } else {
        j->begun = modstore_fetch(s, m->hash, m->size, 0);
    }
}

/* --- Adding a module ----------------------------------------------------------------- */

static void note_reply(struct modstore_job *j, uint64_t from, bool kept)
{
    unsigned i = 0;

    while (i < j->replies_count && j->replies[i].from != from) {
        i++;
    }
    if (i < SERVICE_MEMBERS_MAX) {
        j->replies[i].from = from;
        j->replies[i].kept = kept;
        if (i == j->replies_count) {
            j->replies_count++;
        }
    }
}

void modstore_jobs_on_kept(struct modstore *s, const struct modstore_frame *f)
{
    for (struct list *link = s->jobs.next; link != &s->jobs; link = link->next) {
        struct modstore_job *j = LIST_ENTRY(link, struct modstore_job, link);

        if (j->adds && j->begun && memcmp(j->sum.hash, f->hash, sizeof f->hash) == 0) {
            note_reply(j, f->peer, f->offset == 0);
        }
    }
}

/* Hashes the file and gives it its name. Returns false if the job is finished. */
static bool begin_add(struct modstore *s, struct modstore_job *j)
{
    const struct modstore_view *v = s->view;
    int failure;

    failure = modfile_read(j->file.fd, &j->sum);
    if (failure == 0 && j->sum.size == 0) {
        end_job(s, j, ERR_BAD_REQUEST, "the body is empty; it must be a WebAssembly module");
        return false;
    }
    j->id = modules_id(j->sum.hash);
    if (failure == 0 && modstore_find(s, j->id) == NULL &&
        v->bytes + j->sum.size > s->config.bytes_max) {
        end_job(s, j, ERR_MODULES_FULL, "");
        return false;
    }
    if (failure == 0) {
        failure = modfile_keep(&j->file, s->folder, j->sum.hash);
    }
    if (failure != 0) {
        end_job(s, j, ERR_MODULE_FAILED, strerror(failure));
        return false;
    }
    note_reply(j, s->config.replica_id, true);
    j->begun = true;
    return true;
}

struct votes {
    unsigned voters, kept, failed;
};

/* Counts the voters' responses. When a retry is due, sends KEEP to those that have not
 * responded. */
static struct votes count_votes(struct modstore *s, struct modstore_job *j)
{
    const struct modstore_view *v = s->view;
    struct modstore_frame keep = {.type = FRAME_MODULE_KEEP, .size = j->sum.size};
    struct votes votes = {0};
    const bool asks = s->now_ms >= j->again_ms;

    memcpy(keep.hash, j->sum.hash, sizeof keep.hash);
    for (unsigned i = 0; i < v->members_count; i++) {
        unsigned at = 0;

        if (!v->voters[i]) {
            continue;
        }
        while (at < j->replies_count && j->replies[at].from != v->members[i]) {
            at++;
        }
        votes.voters++;
        if (at < j->replies_count) {
            if (j->replies[at].kept) {
                votes.kept++;
            } else {
                votes.failed++;
            }
        } else if (asks) {
            keep.peer = v->members[i];
            modstore_queue(s, &keep, NULL);
        }
    }
    if (asks) {
        j->again_ms = s->now_ms + AGAIN_MS;
    }
    return votes;
}

static void propose(struct modstore *s, struct modstore_job *j)
{
    struct service_request *r = &j->ask.request;

    r->op = SERVICE_WRITE;
    r->command = (struct command){.op = COMMAND_MODULE_ADD,
                                  .control.size = j->sum.size,
                                  .control.bytes_max = s->config.bytes_max};
    memcpy(r->command.control.hash, j->sum.hash, sizeof j->sum.hash);
    r->timeout_ms = CORE_MS;
    modstore_ask(s, &j->ask);
}

/* Handles the core's response, and returns true if the job is finished. Adding a module is
 * idempotent, so the command is retried if it was refused or its outcome is unknown. */
static bool handle_add_result(struct modstore *s, struct modstore_job *j)
{
    const enum err err = j->ask.request.err;
    const enum err_class class = err_class(err);

    j->ask.answered = false;
    if (class == ERR_CLASS_OK || class == ERR_CLASS_CALLER) {
        end_job(s, j, err, "");
        return true;
    }
    if (j->err != ERR_OUTCOME_UNKNOWN) {
        j->err = err;
    }
    j->again_ms = s->now_ms + REFUSED_MS;
    return false;
}

static void step_add(struct modstore *s, struct modstore_job *j)
{
    struct votes v;

    if (!s->view->enabled) {
        if (s->now_ms >= j->deadline_ms - MODSTORE_JOB_MS + LEVEL_MS) {
            end_job(s, j, ERR_NOT_CAUGHT_UP, "");
        }
        return;
    }
    if (!j->begun && !begin_add(s, j)) {
        return;
    }
    if (j->ask.answered) {
        (void)handle_add_result(s, j);
        return;
    }
    if (j->err != ERR_OK && s->now_ms < j->again_ms) {
        return;
    }
    v = count_votes(s, j);
    if (v.kept > v.voters / 2) {
        propose(s, j);
    } else if (v.failed >= v.voters - v.voters / 2) {
        end_job(s, j, ERR_MODULE_FAILED,
                "too many replicas could not write the module to their disks");
    }
}

/* --- All ------------------------------------------------------------------------------ */

static bool has_timed_out(const struct modstore *s, const struct modstore_job *j)
{
    const uint64_t began_ms = j->deadline_ms - MODSTORE_JOB_MS;

    return s->now_ms >= j->deadline_ms ||
           (j->adds && !s->view->up_to_date && s->now_ms >= began_ms + LEADER_MS);
}

static void give_up(struct modstore *s, struct modstore_job *j)
{
    if (j->err != ERR_OK) {
        end_job(s, j, j->err, "");
    } else if (j->adds && !s->view->up_to_date) {
        end_job(s, j, ERR_NO_LEADER, "");
    } else if (j->adds) {
        end_job(s, j, ERR_MODULE_FAILED,
                "a majority of the replicas did not receive the module in time");
    } else {
        end_job(s, j, ERR_MODULE_FAILED,
                "this replica could not fetch the module from another one in time");
    }
}

static void step(struct modstore *s, struct modstore_job *j)
{
    if (j->deadline_ms == 0) {
        j->deadline_ms = s->now_ms + MODSTORE_JOB_MS;
    }
    if (j->ask.waits) {
        return;
    }
    if (atomic_load_explicit(&j->cancelled, memory_order_relaxed)) {
        end_job(s, j, ERR_SHUTTING_DOWN, "");
    } else if (has_timed_out(s, j)) {
        give_up(s, j);
    } else if (j->adds) {
        step_add(s, j);
    } else {
        step_get(s, j);
    }
}

void modstore_jobs_turn(struct modstore *s)
{
    struct list *next;

    for (struct list *link = s->jobs.next; link != &s->jobs; link = next) {
        next = link->next;
        step(s, LIST_ENTRY(link, struct modstore_job, link));
    }
    for (struct list *link = s->uses.next; link != &s->uses; link = next) {
        next = link->next;
        step_use(s, LIST_ENTRY(link, struct modstore_use, link));
    }
}
