/* Commands for nodes and their leases. */
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "client/c/keeper/keeper.h"
#include "client/c/keeper/lease.h"
#include "command/cli_lease.h"
#include "command/cli_state.h"
#include "command/print_table.h"

static void put_json_number(struct print_table *t, unsigned column, const struct json_doc *doc,
                            unsigned object, const char *name)
{
    uint64_t value = 0;
    bool known = json_doc_u64(doc, object, name, &value);

    print_table_number(t, column, known, value);
}

static void put_json_text(struct print_table *t, unsigned column, const struct json_doc *doc,
                          unsigned object, const char *name)
{
    char text[CLI_LEASE_TEXT_SIZE] = "";

    (void)json_doc_string(doc, object, name, text, sizeof(text));
    print_table_text(t, column, text);
}

/* A terminal only counts dead nodes, because each `callsign run` leaves one. */
static void add_node(struct cli_state *r, struct print_table *t, const struct json_doc *doc,
                     unsigned node)
{
    const bool is_long = json_doc_member(doc, node, "long_ttl_ms") != JSON_DOC_NONE;
    const unsigned attributes = json_doc_member(doc, node, "attributes");
    char text[PRINT_TABLE_CELL_MAX] = "";
    struct cli_lease lease;
    const bool is_of_gateway = r->form == PRINT_TABLE && cli_lease_parse(doc, node, &lease);

    (void)json_doc_string(doc, node, "state", text, sizeof(text));
    if (r->form == PRINT_TABLE && strcmp(text, "down") == 0) {
        r->dead_nodes++;
        return;
    }
    if (is_of_gateway && !lease.is_session) {
        r->hidden++;
        return;
    }
    put_json_number(t, 0, doc, node, "node_id");
    print_table_text(t, 1, text);
    put_json_number(t, 2, doc, node, is_long ? "long_ttl_ms" : "ttl_ms");
    put_json_number(t, 3, doc, node, "lease_left_ms");
    put_json_number(t, 4, doc, node, "names");
    put_json_text(t, 5, doc, node, "address");
    put_json_text(t, 6, doc, attributes, "callsign.pid");
    put_json_text(t, 7, doc, attributes, "callsign.host");
    if (is_of_gateway) {
        (void)snprintf(text, sizeof(text), "session %.200s", lease.name);
        print_table_text(t, 0, text);
        print_table_text(t, 4, ""); /* the number would count internal names, and not keys */
        print_table_text(t, 7, lease.host);
    }
    print_table_row(t);
}

static void begin_nodes(const struct cli_state *r, struct print_table *t)
{
    const char *headings[] = {"NODE",    "STATE", "TTL MS", "LEFT MS", "NAMES",
                              "ADDRESS", "PID",   "HOST",   NULL};

    if (r->form != PRINT_TABLE) {
        headings[6] = NULL; /* scripts rely on the number of columns */
    }
    print_table_begin(t, headings);
}

/* A table spans pages, because a page may have few live nodes. */
static void take_nodes(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct print_table *t = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned nodes = json_doc_member(doc, 0, "nodes");

    (void)first;
    if (r->form == PRINT_JSON) {
        print_foreign_json(stdout, text_string(&page->text));
        return;
    }
    for (unsigned i = json_doc_first(doc, nodes); i != JSON_DOC_NONE;
         i = json_doc_after(doc, nodes, i)) {
        add_node(r, t, doc, i);
        if (print_table_is_full(t)) {
            print_rows_of(stdout, r->form, t);
            print_use_headers(false);
            r->rows.begun = true;
            begin_nodes(r, t);
        }
    }
}

enum callsign_result cli_node_list(struct cli_state *r)
{
    static struct print_table t;

    begin_nodes(r, &t);
    r->page_data = &t;
    if (cli_fetch_list(r, "/api/nodes?limit=100", "nodes", take_nodes) != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    if (t.rows > 1 || r->form == PRINT_PLAIN) {
        print_rows_of(stdout, r->form, &t);
    } else if (r->form == PRINT_TABLE && !r->rows.begun && r->hidden == 0) {
        (void)printf("no node has a lease\n");
    }
    if (r->dead_nodes > 0) {
        (void)printf("nodes that are down: %" PRIu64 "; --json shows them\n", r->dead_nodes);
    }
    cli_mention_hidden(r, "leases");
    return CALLSIGN_DONE;
}

/* --- Signals --------------------------------------------------------------------------------- */

static volatile sig_atomic_t interrupted;

static void on_signal(int number)
{
    (void)number;
    interrupted = 1;
}

/* SIGINT and SIGTERM end the command in an orderly way. They are blocked from now on, except in
 * wait_for_signal(). */
static void catch_signals(sigset_t *ret_mask)
{
    struct sigaction action = {.sa_handler = on_signal};
    sigset_t ends;

    (void)sigemptyset(&action.sa_mask);
    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGTERM, &action, NULL);
    (void)sigemptyset(&ends);
    (void)sigaddset(&ends, SIGINT);
    (void)sigaddset(&ends, SIGTERM);
    (void)sigprocmask(SIG_BLOCK, &ends, ret_mask);
}

static void wait_for_signal(const sigset_t *mask)
{
    while (interrupted == 0) {
        (void)sigsuspend(mask);
    }
}

static struct callsign_node node_of(const struct options *o)
{
    return (struct callsign_node){.node_id = o->node_id,
                                  .ttl_ms = o->ttl_ms,
                                  .address = o->address,
                                  .attributes = o->attributes_count > 0 ? o->attributes : NULL,
                                  .incarnation = o->incarnation};
}

/* Prints the number of an incarnation, which other commands take. */
static void print_incarnation(enum print_form form, uint64_t incarnation)
{
    if (form == PRINT_JSON) {
        (void)printf("{\"outcome\":\"done\",\"incarnation\":%" PRIu64 "}\n", incarnation);
    } else if (form == PRINT_TABLE) {
        (void)printf("this is incarnation %" PRIu64 "\n", incarnation);
    } else {
        (void)printf("%" PRIu64 "\n", incarnation);
    }
    (void)fflush(stdout);
}

/* Prints that the node is up, or the failure. `incarnation` is 0 if the node has none. */
static enum callsign_result finish_up(const struct cli_state *r, uint64_t incarnation,
                                      const char *how_long)
{
    enum callsign_result result = r->answer.result;

    if (result != CALLSIGN_DONE || incarnation == 0 || r->form == PRINT_TABLE) {
        result = cli_finish(r, "node %" PRIu64 " is up %s", r->o->node_id, how_long);
    }
    if (result == CALLSIGN_DONE && incarnation != 0) {
        print_incarnation(r->form, incarnation);
    }
    return result;
}

enum callsign_result cli_node_up(struct cli_state *r)
{
    const struct callsign_node node = node_of(r->o);
    char how_long[32];

    (void)snprintf(how_long, sizeof(how_long), "for %.1f s", (double)node.ttl_ms / 1000);
    (void)callsign_node_register(r->c, &node, &r->answer);
    return finish_up(r, r->answer.incarnation, how_long);
}

struct keeping {
    struct callsign_keeper *keeper;
    enum print_form form;
    bool refused; /* heartbeats are refused */
};

/* Prints an event of the keeper. `node keep` exits if the lease expires because heartbeats are
 * refused, as only the operator can correct that. It also exits after a later incarnation has
 * begun, because no name can be registered for the old incarnation any more. No heartbeat is sent
 * while this callback runs. */
static void on_node(void *data, enum callsign_node_event event)
{
    static const char *const texts[] = {
        [CALLSIGN_NODE_LOST] =
            "the lease expired or was revoked, and the names of the node were removed",
        [CALLSIGN_NODE_RESTORED] = "there is a new lease: register the processes again",
        [CALLSIGN_NODE_SILENT] = "no heartbeat is answered",
        [CALLSIGN_NODE_HEARD] = "heartbeats are answered again",
        [CALLSIGN_NODE_EXPIRED] = "the lease may have expired: other nodes may get the names",
        [CALLSIGN_NODE_REFUSED] = "heartbeats are refused, so the lease will expire",
        [CALLSIGN_NODE_REPLACED] = "another program has begun a later incarnation",
    };
    struct keeping *k = data;
    struct callsign_answer a = {.message = ""};

    if (event == CALLSIGN_NODE_SILENT && k->refused) {
        return; /* the refusal that causes the silence was already printed */
    }
    if (event == CALLSIGN_NODE_SILENT || event == CALLSIGN_NODE_REFUSED) {
        callsign_keeper_answer(k->keeper, &a);
    }
    cli_warn(texts[event], a.message);
    if (event == CALLSIGN_NODE_RESTORED && callsign_keeper_incarnation(k->keeper) != 0) {
        print_incarnation(k->form, callsign_keeper_incarnation(k->keeper));
    }
    if (event == CALLSIGN_NODE_REFUSED || event == CALLSIGN_NODE_HEARD ||
        event == CALLSIGN_NODE_RESTORED) {
        k->refused = event == CALLSIGN_NODE_REFUSED;
    } else if ((event == CALLSIGN_NODE_EXPIRED && k->refused) || event == CALLSIGN_NODE_REPLACED) {
        (void)kill(getpid(), SIGTERM);
    }
}

/* When interrupted, removes the node immediately instead of waiting for its lease to expire, unless
 * a later incarnation has begun.
 *
 * The first request is sent only to report the reason if the lease is refused. With --incarnation
 * new, the keeper then begins another incarnation, whose number is printed. */
enum callsign_result cli_node_keep(struct cli_state *r)
{
    struct callsign_node node = node_of(r->o);
    struct keeping k = {.form = r->form};
    /* This command keeps the lease for other programs, so their locks are no earlier run. */
    const struct keeper_owner owner = {
        .on_event = on_node, .data = &k, .heartbeats = KEEPER_HEARTBEATS_N};
    enum callsign_result result;
    uint64_t removed = 0;
    sigset_t mask;

    node.last_event = CALLSIGN_NODE_REFUSED;

    if (callsign_node_register(r->c, &node, &r->answer) != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    catch_signals(&mask);
    result = keeper_start(r->c, &node, &owner, &k.keeper, &r->answer);
    if (result != CALLSIGN_DONE) {
        (void)fprintf(stderr, "callsign: the lease could not be kept\n");
        return result;
    }
    (void)finish_up(r, callsign_keeper_incarnation(k.keeper), "until this command is interrupted");
    (void)fflush(stdout);
    wait_for_signal(&mask);
    (void)callsign_keeper_leave(k.keeper, &removed, &r->answer);
    return cli_finish_quietly(r);
}

/* The cluster checks the condition. So it misses no lock that is granted meanwhile, and none in an
 * environment that the token cannot read. */
static void drop_unlocked(struct cli_state *r, uint64_t *ret_removed)
{
    struct callsign_answer *a = &r->answer;

    (void)lease_drop_unlocked(r->c, r->o->node_id, r->o->incarnation, ret_removed, a);
    if (strcmp(a->code, "locks_held") == 0) {
        (void)call_finish(a, CALLSIGN_REFUSED, "locks_held",
                          "the node holds or awaits a lock, so two holders could work together. "
                          "Stop its process, or wait for its lease to expire. Only if all its "
                          "work has stopped, use --force");
    }
}

enum callsign_result cli_node_down(struct cli_state *r)
{
    uint64_t removed = 0;

    if (r->o->force) {
        (void)lease_drop(r->c, r->o->node_id, r->o->incarnation, &removed, &r->answer);
    } else {
        drop_unlocked(r, &removed);
    }
    return cli_finish_removed(r, removed);
}
