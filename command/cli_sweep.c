/*
 * callsign node sweep: revokes the leases of a client that nothing depends on. The cluster checks
 * that condition, so the client may still be running.
 */
#include <inttypes.h>
#include <pthread.h>
#include <string.h>

#include "client/c/call.h"
#include "command/cli_state.h"

enum {
    WORKERS = 16, /* their requests share log entries */
    PATH_BYTES_MAX = 8192,
};

/* Takes each WORKERS-th node of a page, beginning with `number`. */
struct sweep_worker {
    struct callsign *client;
    const struct json_doc *page;
    unsigned number;
    pthread_t thread;
    bool has_thread;
    bool has_failed;
    uint64_t ended, kept;
    struct callsign_answer answer;
};

static enum callsign_result revoke_unused(struct sweep_worker *w, unsigned node)
{
    uint64_t node_id = 0, incarnation = 0;
    struct call call;

    if (!json_doc_u64(w->page, node, "node_id", &node_id)) {
        return call_finish(&w->answer, CALLSIGN_FAILED, "bad_answer", "a node has no id");
    }
    (void)json_doc_u64(w->page, node, "incarnation", &incarnation);
    if (!call_check(w->client, &w->answer, NULL, 0) ||
        !call_begin(&call, w->client, 0, &w->answer)) {
        return w->answer.result;
    }
    call_put_number(call.target, "/api/nodes/", node_id);
    text_put_string(call.target, "?if_unused=true");
    call_put_incarnation(call.target, incarnation);
    (void)call_send(&call, "DELETE", TRANSPORT_IDEMPOTENT, NULL, NULL);
    return call_end(&call);
}

static void sweep_node(struct sweep_worker *w, unsigned node)
{
    const enum callsign_result result = revoke_unused(w, node);

    if (result == CALLSIGN_DONE || result == CALLSIGN_NOT_FOUND) {
        w->ended++;
    } else if (result == CALLSIGN_REFUSED) {
        w->kept++;
    } else {
        w->has_failed = true;
    }
}

static void *run_worker(void *data)
{
    struct sweep_worker *w = data;
    const unsigned list = json_doc_member(w->page, 0, "nodes");
    unsigned node = json_doc_first(w->page, list);

    for (unsigned i = 0; node != JSON_DOC_NONE && !w->has_failed; i++) {
        if (i % WORKERS == w->number) {
            sweep_node(w, node);
        }
        node = json_doc_after(w->page, list, node);
    }
    return NULL;
}

static void finish_worker(struct cli_state *r, struct sweep_worker *w)
{
    if (w->has_thread) {
        (void)pthread_join(w->thread, NULL);
    } else {
        (void)run_worker(w);
    }
    r->leases_ended += w->ended;
    r->leases_kept += w->kept;
    if (w->has_failed && r->answer.result != CALLSIGN_UNKNOWN) {
        r->answer = w->answer;
    }
}

static void sweep_page(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct sweep_worker workers[WORKERS];

    (void)first;
    for (unsigned i = 0; i < WORKERS; i++) {
        struct sweep_worker *w = &workers[i];

        *w = (struct sweep_worker){.client = r->c, .page = &page->doc, .number = i};
        w->has_thread = pthread_create(&w->thread, NULL, run_worker, w) == 0;
    }
    for (unsigned i = 0; i < WORKERS; i++) {
        finish_worker(r, &workers[i]);
    }
}

/* A failure after some revocations must not look as if nothing had been changed. */
static enum callsign_result fail_sweep(struct cli_state *r)
{
    char why[CALLSIGN_MESSAGE_MAX];

    if (r->leases_ended > 0) {
        (void)snprintf(why, sizeof(why),
                       "%" PRIu64 " leases were revoked; repeat the command for the rest: %.900s",
                       r->leases_ended, r->answer.message);
        (void)call_finish(&r->answer, CALLSIGN_UNKNOWN, "outcome_unknown", why);
    } else if (strcmp(r->answer.code, "bad_query") == 0) {
        cli_warn("node sweep needs the name of a client", "");
    }
    return cli_fail(r);
}

static void print_counts(const struct cli_state *r)
{
    if (r->form == PRINT_JSON) {
        (void)printf("{\"outcome\":\"done\",\"revoked\":%" PRIu64 ",\"kept\":%" PRIu64 "}\n",
                     r->leases_ended, r->leases_kept);
    } else if (r->form == PRINT_TABLE) {
        (void)printf("leases revoked: %" PRIu64 "; kept because they are in use: %" PRIu64 "\n",
                     r->leases_ended, r->leases_kept);
    } else {
        (void)printf("%" PRIu64 "\t%" PRIu64 "\n", r->leases_ended, r->leases_kept);
    }
}

enum callsign_result cli_node_sweep(struct cli_state *r)
{
    struct text_buf path;

    text_init(&path, PATH_BYTES_MAX);
    /* The limit ensures that a page with all attributes fits into a json_doc. */
    call_put_text(&path, "/api/nodes?state=up&limit=200&client=", r->o->name);
    (void)cli_fetch_list(r, text_string(&path), "nodes", sweep_page);
    text_fini(&path);
    if (r->answer.result != CALLSIGN_DONE) {
        return fail_sweep(r);
    }
    if (r->leases_ended + r->leases_kept == 0) {
        cli_warn("no lease has this client", "callsign top shows the clients that have leases");
    }
    print_counts(r);
    return CALLSIGN_DONE;
}
