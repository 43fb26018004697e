/*
 * Keeps a move from stopping its holder for a standby whose heartbeat is overdue.
 *
 * A frozen or cut-off standby counts as connected until its lease ends. The cluster chooses the
 * first connected one on a host, so a request can avoid it only by naming another host.
 */
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/cancel.h"
#include "command/singletons/cli_move.h"

enum { PATIENCE_MS = 15000 }; /* for the next heartbeat of a program that sends too few */

/* --- Heartbeats ------------------------------------------------------------------------------- */

static struct move_node *find_known_node(struct move_nodes *known, uint64_t node_id)
{
    struct move_node *node = &known->nodes[known->count % MOVE_NODES_KEPT];

    for (unsigned i = 0; i < MIN(known->count, (unsigned)MOVE_NODES_KEPT); i++) {
        if (known->nodes[i].node_id == node_id) {
            return &known->nodes[i];
        }
    }
    known->count++;
    *node = (struct move_node){.node_id = node_id};
    return node;
}

static void take_lease(struct move_node *node, const struct json_doc *doc)
{
    move_facts_update_lease(&node->lease, doc);
    node->read_ms = clock_now_ms();
    if (node->lease.state != MOVE_LEASE_UP) {
        return;
    }
    if (!move_facts_is_overdue(&node->lease)) {
        node->overdue_since_ms = 0;
    } else if (node->overdue_since_ms == 0 ||
               node->lease.silent_ms < node->read_ms - node->overdue_since_ms) {
        node->overdue_since_ms = node->read_ms;
    }
}

/* A node that cannot be read is not held against a move, which still awaits its sign of life. */
const struct move_node *move_read_node(const struct cli_state *r, struct move_nodes *known,
                                       uint64_t node_id)
{
    struct move_node *node = find_known_node(known, node_id);
    struct cli_state aside = {.c = r->c, .o = r->o};
    struct cli_body body;
    struct text_buf path;

    if (known->is_forbidden) {
        node->lease.state = MOVE_LEASE_FORBIDDEN;
        return node;
    }
    if (clock_now_ms() < node->read_ms + HANDOVER_POLL_MS) {
        return node;
    }
    node->lease.state = MOVE_LEASE_UNKNOWN;
    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_number(&path, "/api/nodes/", node_id);
    if (cli_fetch(&aside, text_string(&path), &body)) {
        take_lease(node, &body.doc);
    } else if (aside.answer.result != CALLSIGN_NOT_FOUND) {
        known->is_forbidden = aside.answer.result == CALLSIGN_INVALID;
        cli_warn("cannot check the heartbeat of a standby or holder", aside.answer.message);
    }
    if (known->is_forbidden) {
        node->lease.state = MOVE_LEASE_FORBIDDEN;
    }
    cli_free_body(&body);
    text_fini(&path);
    return node;
}

/* --- Candidates ------------------------------------------------------------------------------- */

static void add_candidate(struct move_candidates *c, uint64_t node_id, const char *host)
{
    for (unsigned i = 0; i < c->count; i++) {
        if (host[0] == '\0' || strcmp(c->standbys[i].host, host) == 0) {
            return;
        }
    }
    if (c->count < MOVE_STANDBYS_LISTED) {
        c->standbys[c->count].node_id = node_id;
        (void)snprintf(c->standbys[c->count].host, CLI_HOST_BYTES, "%s", host);
        c->count++;
    }
}

/* Adds the usable standbys that are on `host` or, without `is_on_it`, the others. */
static void add_candidates(struct move_candidates *c, const struct move_item *item,
                           const char *host, bool is_on_it)
{
    for (unsigned i = 0; i < item->standbys_listed; i++) {
        const struct move_standby *standby = &item->standbys[i];
        const char *own = standby->has_host ? standby->host : "";
        const bool is_there = strcmp(own, host) == 0;

        if (standby->is_connected && !standby->is_drained && is_there == is_on_it) {
            add_candidate(c, standby->node_id, own);
        }
    }
}

/* Returns false, and refuses the move, if the holder is a job. */
static bool check_holder(struct cli_state *r, struct move_nodes *known,
                         const struct move_item *item)
{
    if (item->condition == CLI_CONDITION_HOLDING) {
        handover_refuse(r, "job_finished",
                        "the job has ended, and must not run again, so nothing was changed");
        return false;
    }
    if (!item->is_job || r->o->force) {
        return true;
    }
    if (move_plan_is_job(item, &move_read_node(r, known, item->holder.node_id)->lease)) {
        handover_refuse(r, "job_running",
                        "the holder is a job, and a standby would run it again, so nothing was "
                        "changed; move --force stops it anyway");
        return false;
    }
    return true;
}

/* Finds none if the request would stop no holder, or is refused. */
static void find_candidates(struct cli_state *r, struct move_nodes *known,
                            const struct move_item *item, struct move_candidates *c)
{
    const char *from = item->holder.has_host ? item->holder.host : "";

    if (!move_facts_is_running(item)) {
        return;
    }
    if (r->o->to != NULL && strcmp(r->o->to, from) == 0) {
        return;
    }
    if (r->o->host != NULL && strcmp(r->o->host, from) != 0) {
        return;
    }
    if (!check_holder(r, known, item)) {
        return;
    }
    if (r->o->to != NULL) {
        add_candidates(c, item, r->o->to, true);
        return;
    }
    add_candidates(c, item, from, false);
    if (c->count == 0 && r->o->host == NULL && item->standby_count <= MOVE_STANDBYS_LISTED) {
        add_candidates(c, item, from, true);
    }
}

static void take_item(struct cli_state *r, const struct cli_body *page, bool first)
{
    const unsigned list = json_doc_member(&page->doc, 0, "singletons");

    (void)first;
    move_facts_read_item(&page->doc, json_doc_first(&page->doc, list), r->page_data);
}

static bool fetch_candidates(struct cli_state *r, const struct handover *h,
                             struct move_nodes *known, struct move_candidates *ret_candidates)
{
    struct move_item item = {.holder.token = 0};
    struct text_buf path;

    text_init(&path, HANDOVER_TEXT_MAX);
    call_put_text(&path, "/api/singletons?name=", h->name);
    call_put_number(&path, "&env_id=", h->env_id);
    if (r->o->to != NULL) {
        call_put_text(&path, "&host=", r->o->to); /* lists that standby even in a long queue */
    }
    ret_candidates->count = 0;
    r->page_data = &item;
    (void)cli_fetch_list(r, text_string(&path), "singletons", take_item);
    r->page_data = NULL;
    text_fini(&path);
    if (r->answer.result == CALLSIGN_DONE) {
        find_candidates(r, known, &item, ret_candidates);
    }
    return r->answer.result == CALLSIGN_DONE;
}

bool move_choose_standby(struct cli_state *r, const struct handover *h, struct move_nodes *known,
                         const struct move_loads *loads, char ret_to[CLI_HOST_BYTES])
{
    char why[CALLSIGN_MESSAGE_MAX] = "";
    struct move_candidates c;

    ret_to[0] = '\0';
    while (fetch_candidates(r, h, known, &c)) {
        const bool has_waited = why[0] != '\0';
        uint64_t until_ms = 0;

        if (c.count == 0) {
            return true; /* the cluster gives the reason */
        }
        if (loads != NULL) {
            move_plan_sort(&c, loads);
        }
        for (unsigned i = 0; i < c.count; i++) {
            const char *host = c.standbys[i].host;
            const struct move_node *node = move_read_node(r, known, c.standbys[i].node_id);
            char silence[CLI_GAP_BYTES];

            if (node->overdue_since_ms == 0) {
                if (i > 0) {
                    print_say(stderr, "callsign: warning: %s, so %s goes to %s", why, h->name,
                              host);
                }
                if (i > 0 || loads != NULL) {
                    (void)snprintf(ret_to, CLI_HOST_BYTES, "%s", host);
                }
                return true;
            }
            until_ms = MAX(until_ms, node->overdue_since_ms + PATIENCE_MS);
            cli_format_gap(node->lease.silent_ms, silence);
            (void)snprintf(why, sizeof(why), "the standby on %.256s has sent no heartbeat for %s",
                           host[0] != '\0' ? host : "an unknown host", silence);
        }
        if (clock_now_ms() >= until_ms) {
            handover_refuse(r, "standby_overdue", "%s, so nothing was changed", why);
            return false;
        }
        if (!has_waited) {
            print_say(stderr, "callsign: waiting before the move of %s: %s", h->name, why);
        }
        (void)cancel_sleep(NULL, HANDOVER_POLL_MS);
    }
    return false;
}
