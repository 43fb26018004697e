/* What `get` and `history` add on a terminal: who holds a name, and who waits for its lock. */
#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "command/cli_lease.h"
#include "command/print_table.h"
#include "command/singletons/cli_singleton.h"

enum {
    PATH_BYTES_MAX = 8192,
    EXPLAIN_MS = 3000,  /* total timeout of the extra requests about one name */
    WAITERS_SHOWN = 20, /* limited, because each waiter that is shown costs a request */
    VALUE_BYTES = 257,  /* the size of an attribute value, with its NUL */
    STATE_BYTES = 32,
};

/* Where a node runs. A string is empty if its value is not known. */
struct holder_origin {
    char host[VALUE_BYTES];
    char pid[VALUE_BYTES];
    bool is_up;
    bool is_of_gateway;
    struct cli_lease lease; /* if it is of a gateway */
};

static void read_origin(struct cli_state *r, uint64_t node_id, struct holder_origin *ret_origin)
{
    struct cli_body body;
    struct text_buf path;

    *ret_origin = (struct holder_origin){.host = ""};
    ret_origin->is_of_gateway = cli_lease_find(r, node_id, &ret_origin->lease);
    text_init(&path, PATH_BYTES_MAX);
    call_put_number(&path, "/api/nodes/", node_id);
    if (r->o->consistency == CALLSIGN_STALE) {
        text_put_string(&path, "?consistency=stale");
    }
    if (cli_fetch(r, text_string(&path), &body)) {
        const unsigned attributes = json_doc_member(&body.doc, 0, "attributes");
        char state[STATE_BYTES] = "";

        if (attributes != JSON_DOC_NONE) {
            (void)json_doc_string(&body.doc, attributes, "callsign.host", ret_origin->host,
                                  VALUE_BYTES);
            (void)json_doc_string(&body.doc, attributes, "callsign.pid", ret_origin->pid,
                                  VALUE_BYTES);
        }
        (void)json_doc_string(&body.doc, 0, "state", state, sizeof(state));
        ret_origin->is_up = strcmp(state, "up") == 0;
    }
    cli_free_body(&body);
    text_fini(&path);
}

static bool is_known(const struct holder_origin *origin)
{
    return origin->is_of_gateway || origin->host[0] != '\0' || origin->pid[0] != '\0';
}

static void print_session(const struct cli_lease *lease)
{
    (void)fputs(lease->has_ended ? "an ended session" : "a session", stdout);
    if (lease->name[0] != '\0') {
        (void)fputs(" named ", stdout);
        print_visible(stdout, lease->name);
    }
    (void)fputs(" (host ", stdout);
    print_visible(stdout, lease->host);
    (void)putchar(')');
}

/* Prints "node 3 (host a, pid 7)" after `before`. */
static void print_node(const char *before, uint64_t node_id, const struct holder_origin *origin)
{
    (void)fputs(before, stdout);
    if (origin->is_of_gateway) {
        print_session(&origin->lease);
        return;
    }
    (void)printf("node %" PRIu64, node_id);
    if (!is_known(origin)) {
        return;
    }
    (void)fputs(" (host ", stdout);
    print_visible(stdout, origin->host[0] != '\0' ? origin->host : "unknown");
    if (origin->pid[0] != '\0') {
        (void)fputs(", pid ", stdout);
        print_visible(stdout, origin->pid);
    }
    (void)putchar(')');
}

static bool has_state(const struct json_doc *doc, unsigned ticket, const char *wanted)
{
    char state[STATE_BYTES] = "";

    (void)json_doc_string(doc, ticket, "state", state, sizeof(state));
    return strcmp(state, wanted) == 0;
}

/* Prints a ticket that prevents the next grant, and what ends it. */
static void print_blocker(struct cli_state *r, const struct json_doc *doc, unsigned ticket)
{
    struct holder_origin origin;
    uint64_t node_id = 0, ttl_ms = 0;

    (void)json_doc_u64(doc, ticket, "node_id", &node_id);
    read_origin(r, node_id, &origin);
    if (has_state(doc, ticket, "held")) {
        print_node("the lock is held by ", node_id, &origin);
        (void)putchar('\n');
    } else if (has_state(doc, ticket, "registered")) {
        print_node("the lock is not granted yet: ", node_id, &origin);
        (void)printf(" has the name without a lock.\n"
                     "  That ends when the name is removed, or the lease of the node ends.\n");
    } else if (has_state(doc, ticket, "lost")) {
        print_node("the lock is not granted yet: ", node_id, &origin);
        (void)printf(" has lost the name, but may still work.\n"
                     "  That ends when it releases the lock, or its lease ends.\n"
                     "  Only if all its work has stopped: callsign node down --force %" PRIu64 "\n",
                     node_id);
    } else if (has_state(doc, ticket, "expiring")) {
        if (origin.is_up) {
            origin.pid[0] = origin.host[0] = '\0'; /* both may belong to a later run of the node */
        }
        (void)json_doc_u64(doc, ticket, "ttl_ms", &ttl_ms);
        print_node("the lock is not granted yet: ", node_id, &origin);
        (void)printf(" had the name, and may still work.\n"
                     "  That ends by itself within %.1f s; a new leader of the cluster restarts "
                     "this time.\n",
                     (double)ttl_ms / 1000);
    } else {
        print_node("the lock is not granted yet: it waits for ", node_id, &origin);
        (void)putchar('\n');
    }
}

static bool is_connected(const struct json_doc *doc, unsigned ticket)
{
    bool connected = true;

    (void)json_doc_bool(doc, ticket, "connected", &connected);
    return connected;
}

static void add_waiter(struct cli_state *r, struct print_table *t, const struct json_doc *doc,
                       unsigned ticket)
{
    const char *mark = json_doc_flag(doc, ticket, "drained") ? " (drained)" : "";
    char host[VALUE_BYTES + STATE_BYTES];
    struct holder_origin origin;
    uint64_t node_id = 0, process_id = 0;

    (void)json_doc_u64(doc, ticket, "node_id", &node_id);
    (void)json_doc_u64(doc, ticket, "process_id", &process_id);
    read_origin(r, node_id, &origin);
    print_table_number(t, 0, true, t->rows);
    print_table_number(t, 1, true, node_id);
    print_table_number(t, 2, true, process_id);
    print_table_text(t, 3, is_connected(doc, ticket) ? "yes" : "no");
    (void)snprintf(host, sizeof(host), "%s%s", origin.host, mark);
    print_table_text(t, 4, host);
    print_table_text(t, 5, origin.pid);
    print_table_row(t);
}

static void print_tickets(struct cli_state *r, const struct json_doc *doc, unsigned list)
{
    static const char *const headings[] = {"WAITER", "NODE", "PROCESS", "CONNECTED",
                                           "HOST",   "PID",  NULL};
    static struct print_table t;
    unsigned blockers = 0, waiters = 0, eligible = 0, drained = 0;

    print_table_begin(&t, headings);
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        if (!has_state(doc, i, "waiting")) {
            blockers++;
            print_blocker(r, doc, i);
            continue;
        }
        waiters++;
        if (json_doc_flag(doc, i, "drained")) {
            drained++;
        } else if (is_connected(doc, i)) {
            eligible++;
        }
        if (waiters <= WAITERS_SHOWN) {
            add_waiter(r, &t, doc, i);
        }
    }
    if (waiters == 0) {
        return;
    }
    if (blockers == 0 && eligible == 0 && drained > 0) {
        (void)printf(
            "the lock is not granted yet: no waiter outside of drained hosts is connected.\n"
            "  That ends with the drain, which 'callsign ps' shows.\n");
    } else if (blockers == 0 && eligible == 0) {
        (void)printf("the lock is not granted yet: no waiter is connected.\n"
                     "  That ends when one of them connects again, or another one asks for it.\n");
    }
    print_rows_of(stdout, PRINT_TABLE, &t);
    if (waiters > WAITERS_SHOWN) {
        (void)printf("and %u more\n", waiters - WAITERS_SHOWN);
    }
}

/* Prints the holder and the waiters of the lock. Returns whether the name has tickets. */
static bool explain_lock(struct cli_state *r)
{
    struct cli_body body;
    struct text_buf path;
    bool has_tickets = false;

    text_init(&path, PATH_BYTES_MAX);
    call_put_text(&path, "/api/locks?name=", r->o->name);
    call_put_number(&path, "&env_id=", r->o->env_id);
    call_put_consistency(&path, r->o->consistency, r->o->at_least);
    if (cli_fetch(r, text_string(&path), &body)) {
        const unsigned list = json_doc_member(&body.doc, 0, "locks");

        has_tickets = json_doc_first(&body.doc, list) != JSON_DOC_NONE;
        print_tickets(r, &body.doc, list);
    } else if (r->answer.result == CALLSIGN_UNAVAILABLE) {
        cli_warn("cannot tell whether the name has a lock", r->answer.message);
    }
    cli_free_body(&body);
    text_fini(&path);
    return has_tickets;
}

/* Prints a pause, or a move that is under way. */
static void explain_operation(struct cli_state *r)
{
    struct cli_body body;
    char pause[CLI_PAUSE_BYTES];
    char host[CLI_HOST_BYTES];
    unsigned item;

    item = cli_fetch_singleton(r, r->o->env_id, r->o->name, &body);
    cli_read_host(&body.doc, json_doc_member(&body.doc, item, "moving_to"), host);
    if (cli_describe_pause(&body.doc, item, pause)) {
        print_visible(stdout, pause);
        (void)puts("\n  No process gets the name until 'callsign resume'.");
    } else if (host[0] != '\0') {
        (void)fputs("the lock is moving to ", stdout);
        print_visible(stdout, host);
        (void)putchar('\n');
    }
    cli_free_body(&body);
}

void cli_holder_explain(const struct cli_state *r, const struct callsign_entry *entry)
{
    /* A separate state, so that the extra responses do not become the result of the command. */
    struct cli_state own;
    struct callsign hurried;
    struct holder_origin origin;

    if (r->form != PRINT_TABLE) {
        return;
    }
    hurried = call_detach(r->c, NULL);
    hurried.until_ms = clock_now_ms() + EXPLAIN_MS;
    own = (struct cli_state){.c = &hurried, .o = r->o, .form = r->form};
    explain_operation(&own);
    if (explain_lock(&own) || entry == NULL) {
        return;
    }
    read_origin(&own, entry->node_id, &origin);
    if (is_known(&origin)) {
        print_node("registered by ", entry->node_id, &origin);
        (void)putchar('\n');
    }
}
