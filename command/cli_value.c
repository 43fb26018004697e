/* callsign value, and the lock that `callsign run` passes to it. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/decimal.h"
#include "client/c/call.h"
#include "command/cli_lease.h"
#include "command/cli_state.h"
#include "command/run/job_variables.h"
#include "consul/keys/whole.h"
#include "consul/sessions/session.h"

/* --- The lock of callsign run ---------------------------------------------------------- */

bool cli_export_lock(const struct options *o)
{
    char env_id[DECIMAL_MAX];

    (void)decimal_format(o->env_id, env_id);
    if (setenv("CALLSIGN_LOCK", o->name, 1) != 0) {
        return false;
    }
    return setenv("CALLSIGN_LOCK_ENV", env_id, 1) == 0;
}

static bool read_variable(const char *name, uint64_t *ret_number)
{
    const char *text = getenv(name);

    return text != NULL && decimal_parse(text, strlen(text), ret_number);
}

static bool read_lock(struct callsign_op *ret_guard)
{
    struct callsign_op guard = {
        .kind = CALLSIGN_OP_GUARD, .name = getenv("CALLSIGN_LOCK"), .has_if_revision = true};

    if (guard.name == NULL || !read_variable("CALLSIGN_REVISION", &guard.if_revision) ||
        !read_variable("CALLSIGN_LOCK_ENV", &guard.env_id)) {
        return false;
    }
    *ret_guard = guard;
    return true;
}

struct callsign_op cli_default_guard(const struct options *o, uint64_t env_id)
{
    struct callsign_op guard;

    if (o->is_unguarded || !read_lock(&guard)) {
        return (struct callsign_op){.name = NULL};
    }
    if (guard.env_id != env_id || !job_variables_share_endpoint(o)) {
        return (struct callsign_op){.name = NULL};
    }
    return guard;
}

bool cli_find_guard(struct cli_state *r, struct callsign_op *ret_guard)
{
    struct callsign_op guard;

    if (!r->o->if_held) {
        *ret_guard = cli_default_guard(r->o, r->o->values_env_id);
        return true;
    }
    if (!read_lock(&guard)) {
        (void)call_finish(&r->answer, CALLSIGN_INVALID, "bad_request",
                          "--if-held works only in a command that 'callsign run' has started");
        return false;
    }
    if (guard.env_id != r->o->values_env_id) {
        (void)call_finish(&r->answer, CALLSIGN_INVALID, "bad_request",
                          "--if-held needs the same --env as 'callsign run'");
        return false;
    }
    *ret_guard = guard;
    return true;
}

void cli_explain_guard(struct cli_state *r)
{
    static const char lost[] = "lock_not_held";
    struct callsign_answer *a = &r->answer;
    const size_t len = strlen(a->message);

    if (a->result != CALLSIGN_REFUSED || r->o->if_held) {
        return;
    }
    /* The message of a refused batch begins with the reason. */
    if (strcmp(a->code, lost) == 0 || strncmp(a->message, lost, strlen(lost)) == 0) {
        (void)snprintf(a->message + len, sizeof(a->message) - len,
                       "; the enclosing 'callsign run' has lost its lock, and only --unguarded "
                       "changes values without it");
    }
}

/* --- Values that an earlier release has stored elsewhere ---------------------------------- */

static void print_hidden(const struct options *o, const char *key)
{
    (void)fputs("callsign: warning: the value ", stderr);
    print_visible(stderr, key);
    (void)fprintf(stderr,
                  " exists in environment %" PRIu64 ", but this job uses environment %" PRIu64
                  ": choose one with --env, or move the value with 'callsign value export' and "
                  "'callsign value import'\n",
                  o->other_env_id, o->values_env_id);
}

/* The reads are stale, so that a warning never waits for a quorum. */
void cli_warn_of_hidden_value(const struct cli_state *r, const char *key)
{
    static struct callsign_value value;
    const struct callsign_value_get get = {
        .env_id = r->o->other_env_id, .key = key, .consistency = CALLSIGN_STALE};
    struct callsign_answer answer;

    if (r->o->other_env_id == r->o->values_env_id) {
        return;
    }
    if (callsign_value_get(r->c, &get, &value, &answer) == CALLSIGN_DONE) {
        print_hidden(r->o, key);
    }
}

static bool keep_first_key(void *data, const struct callsign_value_item *item)
{
    (void)snprintf(data, CALLSIGN_NAME_MAX + 1, "%s", item->key);
    return false;
}

void cli_warn_of_hidden_prefix(const struct cli_state *r, const char *prefix)
{
    const struct callsign_value_list list = {.env_id = r->o->other_env_id,
                                             .prefix = prefix,
                                             .consistency = CALLSIGN_STALE,
                                             .keys_only = true};
    char key[CALLSIGN_NAME_MAX + 1] = "";
    struct callsign_answer answer;

    if (r->o->other_env_id == r->o->values_env_id) {
        return;
    }
    (void)callsign_value_list(r->c, &list, keep_first_key, key, &answer);
    if (key[0] != '\0') {
        print_hidden(r->o, key);
    }
}

/* --- One value ----------------------------------------------------------------------- */

void cli_init_whole(struct cli_state *r, const char *prefix, struct whole *ret_whole)
{
    const struct callsign_value_list query = {.env_id = r->o->env_id,
                                              .prefix = prefix,
                                              .separator = r->o->separator,
                                              .consistency = r->o->consistency,
                                              .at_least = r->o->at_least};

    whole_init(ret_whole, r->c, &query, &r->answer);
}

static void print_contents(struct cli_state *r, uint64_t revision, const char *bytes, size_t size)
{
    if (r->form == PRINT_JSON) {
        const struct print_value shown = {r->o->name, r->o->env_id, revision, size, bytes};

        print_value_row(stdout, r->form, &r->rows, &shown);
    } else if (isatty(STDOUT_FILENO) != 0) {
        print_visible_lines(stdout, bytes, size);
    } else {
        (void)fwrite(bytes, 1, size, stdout);
    }
}

/* A key without a value may be a large one of the gateway. */
static void get_whole_key(struct cli_state *r)
{
    const struct callsign_answer not_found = r->answer;
    struct pair p = pair_absent(r->o->name);
    struct whole w;

    cli_init_whole(r, NULL, &w);
    if (whole_read(&w, &p)) {
        if (!p.exists) {
            r->answer = not_found;
        } else if (whole_check_bytes(&w, &p)) {
            print_contents(r, p.modified, p.bytes, p.size);
        }
    }
    whole_fini(&w);
}

enum callsign_result cli_value_get(struct cli_state *r)
{
    static struct callsign_value value;
    const struct options *o = r->o;
    const struct callsign_value_get get = {.env_id = o->env_id,
                                           .key = o->name,
                                           .consistency = o->consistency,
                                           .at_least = o->at_least};

    if (callsign_value_get(r->c, &get, &value, &r->answer) == CALLSIGN_DONE) {
        print_contents(r, value.revision, value.bytes, value.size);
    } else if (r->answer.result == CALLSIGN_NOT_FOUND && whole_may_have_note(o->name)) {
        get_whole_key(r);
    }
    if (r->answer.result == CALLSIGN_NOT_FOUND) {
        cli_warn_of_hidden_value(r, o->name);
    }
    return cli_finish_quietly(r);
}

/* Returns false if --if-held finds no lock. */
static bool make_change(struct cli_state *r, struct callsign_value_change *ret_change)
{
    const struct options *o = r->o;
    struct callsign_op guard;

    if (!cli_find_guard(r, &guard)) {
        return false;
    }
    *ret_change = (struct callsign_value_change){.env_id = o->env_id,
                                                 .key = o->name,
                                                 .lock = guard.name,
                                                 .token = guard.if_revision,
                                                 .if_absent = o->if_absent,
                                                 .has_if_revision = o->has_if_revision,
                                                 .if_revision = o->if_revision};
    return true;
}

enum callsign_result cli_value_set(struct cli_state *r)
{
    static char input[CALLSIGN_VALUE_MAX + 1]; /* with one more byte, the library refuses it */
    struct print_value shown = {.key = r->o->name, .env_id = r->o->env_id};
    struct callsign_value_change change;
    struct whole w;

    if (!make_change(r, &change)) {
        return cli_fail(r);
    }
    change.bytes = r->o->names[1];
    change.size = strlen(r->o->names[1]);
    if (strcmp(r->o->names[1], "-") == 0) {
        change.bytes = input;
        change.size = fread(input, 1, sizeof(input), stdin);
    }
    if (ferror(stdin) != 0) {
        return cli_fail_here(r, "standard input", strerror(errno));
    }
    cli_init_whole(r, NULL, &w);
    (void)whole_set(&w, &change, NULL);
    whole_fini(&w);
    if (r->answer.result != CALLSIGN_DONE) {
        cli_explain_guard(r);
        return cli_fail(r);
    }
    if (r->o->if_absent) {
        cli_warn_of_hidden_value(r, r->o->name);
    }
    shown.revision = r->answer.revision;
    shown.size = change.size;
    print_value_row(stdout, r->form, &r->rows, &shown);
    return CALLSIGN_DONE;
}

/* --- Lists --------------------------------------------------------------------------- */

struct value_listing {
    struct cli_state *r;
    struct whole whole;
    bool is_empty;
};

/* Returns the host of the session that holds the key, or "". */
static const char *find_holding_host(struct value_listing *listing, const struct pair *p)
{
    struct cli_lease lease;

    if (!pair_is_held(p) || p->note_revision == 0) {
        return "";
    }
    if (!cli_lease_find(listing->r, session_nodes(p->session).own, &lease)) {
        return "unknown";
    }
    if (lease.has_ended) {
        return "";
    }
    return task_copy(&listing->whole.task, lease.host, strlen(lease.host));
}

static bool print_listed(void *data, const struct pair *p)
{
    struct value_listing *listing = data;
    struct cli_state *r = listing->r;
    struct whole *w = &listing->whole;
    const size_t folder_len = whole_folder_len(w, p->key);
    struct print_value shown = {p->key, r->o->env_id, p->modified, p->size, NULL};

    if (!p->exists || (whole_is_internal(p->key) && w->query.prefix[0] == '\0')) {
        return true;
    }
    if (!w->query.keys_only) {
        if (!whole_check_bytes(w, p)) {
            return false;
        }
        shown.bytes = p->bytes;
    }
    listing->is_empty = false;
    if (r->form == PRINT_TABLE) {
        r->rows.holder = find_holding_host(listing, p);
    }
    if (folder_len > 0) {
        const char *folder = task_copy(&w->task, p->key, folder_len);

        print_folder_row(stdout, r->form, &r->rows, folder, r->o->env_id);
    } else {
        print_value_row(stdout, r->form, &r->rows, &shown);
    }
    return ferror(stdout) == 0;
}

enum callsign_result cli_value_list(struct cli_state *r)
{
    const struct options *o = r->o;
    struct value_listing listing = {.r = r, .is_empty = true};

    if (r->form == PRINT_TABLE) {
        /* Rows are printed as they arrive, so leave space for any size, and for most hosts. */
        r->rows = (struct print_rows){.widths = {6, 0, 0, 16}};
    }
    cli_init_whole(r, o->prefix, &listing.whole);
    listing.whole.query.keys_only = r->form != PRINT_JSON || o->keys_only;
    (void)whole_list(&listing.whole, print_listed, &listing);
    whole_fini(&listing.whole);
    if (r->answer.result == CALLSIGN_DONE && listing.is_empty) {
        cli_warn_of_hidden_prefix(r, o->prefix);
    }
    if (r->answer.result == CALLSIGN_DONE && r->form == PRINT_TABLE && listing.is_empty) {
        (void)printf("no such values in environment %" PRIu64 "\n", o->env_id);
    }
    return cli_finish_quietly(r);
}

void cli_print_value_count(const struct cli_state *r, const char *what, uint64_t count)
{
    if (r->form == PRINT_JSON) {
        (void)printf("{\"%s\":%" PRIu64 "}\n", what, count);
    } else if (r->form == PRINT_TABLE) {
        (void)printf("values %s: %" PRIu64 "\n", what, count);
    } else {
        (void)printf("%" PRIu64 "\n", count);
    }
}

/* --- Removing ------------------------------------------------------------------------ */

struct value_removal {
    struct cli_state *r;
    struct whole whole;
    struct callsign_op ops[CALLSIGN_BATCH_MAX]; /* the next batch, which begins with the guard */
    char keys[CALLSIGN_BATCH_MAX][CALLSIGN_NAME_MAX + 1];
    size_t guards;
    size_t count;
};

static bool send_removals(struct value_removal *m)
{
    static struct callsign_op_result results[CALLSIGN_BATCH_MAX];
    const struct callsign_batch batch = {.ops = m->ops, .ops_count = m->count};
    struct cli_state *r = m->r;
    size_t refused;

    m->count = m->guards;
    if (callsign_batch(r->c, &batch, results, &refused, &r->answer) != CALLSIGN_DONE) {
        return false;
    }
    for (size_t i = m->guards; i < batch.ops_count; i++) {
        if (m->ops[i].kind == CALLSIGN_OP_UNSET_PREFIX) {
            r->values_removed += r->answer.removed;
        } else if (results[i].has_entry) {
            r->values_removed++;
        }
    }
    return true;
}

/* Lets the replicas remove plain values, if the token may. Returns false if the command must
 * stop. */
static bool remove_unlinked(struct value_removal *m)
{
    static const struct callsign_range range = {.keep_linked = PAIR_NOTE,
                                                .limit = CALLSIGN_PREFIX_MAX};
    const struct callsign_answer *a = &m->r->answer;

    /* Each step examines the linked values again, so this ends when they are the majority. */
    do {
        m->ops[m->count++] = (struct callsign_op){.kind = CALLSIGN_OP_UNSET_PREFIX,
                                                  .env_id = m->r->o->env_id,
                                                  .name = m->r->o->prefix,
                                                  .range = &range};
        if (!send_removals(m)) {
            return strcmp(a->code, "forbidden") == 0;
        }
    } while (a->removed >= CALLSIGN_PREFIX_MAX / 2);
    return true;
}

static bool remove_noted(struct value_removal *m, const char *key)
{
    struct cli_state *r = m->r;
    struct callsign_value_change change;

    if (!make_change(r, &change)) {
        return false;
    }
    change.key = key;
    if (whole_remove(&m->whole, &change)) {
        r->values_removed++;
    } else if (r->answer.result == CALLSIGN_NOT_FOUND) {
        r->answer.result = CALLSIGN_DONE;
    }
    return r->answer.result == CALLSIGN_DONE;
}

static bool remove_listed(void *data, const struct pair *p)
{
    struct value_removal *m = data;
    char *key = m->keys[m->count];

    if (p->note_revision != 0) {
        return remove_noted(m, p->key);
    }
    (void)snprintf(key, sizeof(m->keys[0]), "%s", p->key);
    m->ops[m->count++] =
        (struct callsign_op){.kind = CALLSIGN_OP_UNSET, .env_id = m->r->o->env_id, .name = key};
    if (m->count == CALLSIGN_BATCH_MAX) {
        return send_removals(m);
    }
    return true;
}

static void remove_in_steps(struct value_removal *m)
{
    if (!cli_find_guard(m->r, &m->ops[0])) {
        return;
    }
    if (m->ops[0].name != NULL) {
        m->guards = 1;
        m->count = 1;
    }
    if (!remove_unlinked(m)) {
        return;
    }
    if (!whole_list(&m->whole, remove_listed, m)) {
        return;
    }
    /* A lost lock is reported even if there is nothing to remove. */
    if (m->count > m->guards || (m->guards > 0 && m->r->values_removed == 0)) {
        (void)send_removals(m);
    }
}

static enum callsign_result remove_prefix(struct cli_state *r)
{
    struct value_removal m = {.r = r};

    cli_init_whole(r, r->o->prefix, &m.whole);
    m.whole.query.keys_only = true;
    remove_in_steps(&m);
    whole_fini(&m.whole);
    if (r->answer.result == CALLSIGN_DONE) {
        if (r->values_removed == 0) {
            cli_warn_of_hidden_prefix(r, r->o->prefix);
        }
        cli_print_value_count(r, "removed", r->values_removed);
        return CALLSIGN_DONE;
    }
    cli_explain_guard(r);
    /* The failure must not look as if nothing had been changed. */
    if (r->values_removed > 0) {
        char why[CALLSIGN_MESSAGE_MAX];

        (void)snprintf(why, sizeof(why), "at least %" PRIu64 " values were removed: %.900s",
                       r->values_removed, r->answer.message);
        memcpy(r->answer.message, why, strlen(why) + 1);
        if (callsign_outcome(r->answer.result) == CALLSIGN_OUTCOME_NOTHING) {
            r->answer.result = CALLSIGN_UNKNOWN;
        }
    }
    return cli_fail(r);
}

enum callsign_result cli_value_remove(struct cli_state *r)
{
    struct callsign_value_change change;

    if (r->o->prefix != NULL) {
        return remove_prefix(r);
    }
    if (make_change(r, &change)) {
        struct whole w;

        cli_init_whole(r, NULL, &w);
        (void)whole_remove(&w, &change);
        whole_fini(&w);
        cli_explain_guard(r);
    }
    if (r->answer.result == CALLSIGN_NOT_FOUND) {
        cli_warn_of_hidden_value(r, r->o->name);
    }
    return cli_finish(r, "removed");
}
