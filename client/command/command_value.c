/* callsign value, and the lock that `callsign run` passes to it. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/decimal.h"
#include "client/c/call.h"
#include "client/command/command_state.h"

enum { PATH_BYTES_MAX = 8192 };

/* --- The lock of callsign run ---------------------------------------------------------- */

bool command_export_lock(const struct options *o)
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

bool command_find_guard(struct command_state *r, struct callsign_op *ret_guard)
{
    struct callsign_op guard = {
        .kind = CALLSIGN_OP_GUARD, .name = getenv("CALLSIGN_LOCK"), .has_if_revision = true};

    if (guard.name == NULL || !read_variable("CALLSIGN_REVISION", &guard.if_revision) ||
        !read_variable("CALLSIGN_LOCK_ENV", &guard.env_id)) {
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
void command_warn_of_hidden_value(const struct command_state *r, const char *key)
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

void command_warn_of_hidden_prefix(const struct command_state *r, const char *prefix)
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

enum callsign_result command_value_get(struct command_state *r)
{
    static struct callsign_value value;
    const struct options *o = r->o;
    const struct callsign_value_get get = {.env_id = o->env_id,
                                           .key = o->name,
                                           .consistency = o->consistency,
                                           .at_least = o->at_least};

    if (callsign_value_get(r->c, &get, &value, &r->answer) == CALLSIGN_NOT_FOUND) {
        command_warn_of_hidden_value(r, o->name);
    }
    if (r->answer.result != CALLSIGN_DONE) {
        return command_fail(r);
    }
    if (r->form == PRINT_JSON) {
        const struct print_value shown = {o->name, o->env_id, value.revision, value.size,
                                          value.bytes};

        print_value_row(stdout, r->form, &r->rows, &shown);
    } else if (isatty(STDOUT_FILENO) != 0) {
        print_visible_lines(stdout, value.bytes, value.size);
    } else {
        (void)fwrite(value.bytes, 1, value.size, stdout);
    }
    return CALLSIGN_DONE;
}

/* Returns false if --if-held finds no lock. */
static bool make_change(struct command_state *r, struct callsign_value_change *ret_change)
{
    const struct options *o = r->o;
    struct callsign_op guard = {.name = NULL};

    if (o->if_held && !command_find_guard(r, &guard)) {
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

enum callsign_result command_value_set(struct command_state *r)
{
    static char input[CALLSIGN_VALUE_MAX + 1]; /* with one more byte, the library refuses it */
    struct print_value shown = {.key = r->o->name, .env_id = r->o->env_id};
    struct callsign_value_change change;

    if (!make_change(r, &change)) {
        return command_fail(r);
    }
    change.bytes = r->o->names[1];
    change.size = strlen(r->o->names[1]);
    if (strcmp(r->o->names[1], "-") == 0) {
        change.bytes = input;
        change.size = fread(input, 1, sizeof(input), stdin);
    }
    if (ferror(stdin) != 0) {
        return command_fail_here(r, "standard input", strerror(errno));
    }
    if (callsign_value_set(r->c, &change, &r->answer) != CALLSIGN_DONE) {
        return command_fail(r);
    }
    if (r->o->if_absent) {
        command_warn_of_hidden_value(r, r->o->name);
    }
    shown.revision = r->answer.revision;
    shown.size = change.size;
    print_value_row(stdout, r->form, &r->rows, &shown);
    return CALLSIGN_DONE;
}

/* --- Lists --------------------------------------------------------------------------- */

struct value_listing {
    struct command_state *r;
    bool is_empty;
};

static bool print_listed(void *data, const struct callsign_value_item *item)
{
    struct value_listing *listing = data;
    struct command_state *r = listing->r;
    const struct print_value shown = {item->key, r->o->env_id, item->revision, item->size,
                                      item->bytes};

    listing->is_empty = false;
    print_value_row(stdout, r->form, &r->rows, &shown);
    return ferror(stdout) == 0;
}

enum callsign_result command_value_list(struct command_state *r)
{
    const struct options *o = r->o;
    const struct callsign_value_list list = {.env_id = o->env_id,
                                             .prefix = o->name,
                                             .consistency = o->consistency,
                                             .at_least = o->at_least,
                                             .keys_only = r->form != PRINT_JSON || o->keys_only};
    struct value_listing listing = {.r = r, .is_empty = true};

    (void)callsign_value_list(r->c, &list, print_listed, &listing, &r->answer);
    if (r->answer.result == CALLSIGN_DONE && listing.is_empty) {
        command_warn_of_hidden_prefix(r, o->name);
    }
    if (r->answer.result == CALLSIGN_DONE && r->form == PRINT_TABLE && listing.is_empty) {
        (void)printf("no such values in environment %" PRIu64 "\n", o->env_id);
    }
    return command_finish_quietly(r);
}

void command_print_value_count(const struct command_state *r, const char *what, uint64_t count)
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

/* Removes the values of one page in one batch. */
static void remove_page(struct command_state *r, const struct command_body *page, bool first)
{
    static char keys[CALLSIGN_BATCH_MAX][CALLSIGN_NAME_MAX + 1];
    static struct callsign_op ops[CALLSIGN_BATCH_MAX];
    static struct callsign_op_result results[CALLSIGN_BATCH_MAX];
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "values");
    const size_t guards = r->o->if_held ? 1 : 0;
    struct callsign_batch batch = {.ops = ops, .ops_count = guards};
    size_t refused;

    (void)first;
    if (r->o->if_held && !command_find_guard(r, &ops[0])) {
        return;
    }
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        const size_t at = batch.ops_count;

        if (at == CALLSIGN_BATCH_MAX ||
            !json_doc_string(doc, i, "key", keys[at], sizeof(keys[0]))) {
            command_refuse_body(r);
            return;
        }
        ops[at] = (struct callsign_op){
            .kind = CALLSIGN_OP_UNSET, .env_id = r->o->env_id, .name = keys[at]};
        batch.ops_count++;
    }
    if (batch.ops_count == 0) {
        return;
    }
    if (callsign_batch(r->c, &batch, results, &refused, &r->answer) != CALLSIGN_DONE) {
        return;
    }
    for (size_t i = guards; i < batch.ops_count; i++) {
        if (results[i].has_entry) {
            r->values_removed++;
        }
    }
}

static enum callsign_result remove_prefix(struct command_state *r)
{
    struct text_buf path;

    /* A page and the guard must fit into a batch. */
    text_init(&path, PATH_BYTES_MAX);
    call_put_number(&path, "/api/values?keys_only=true&limit=", CALLSIGN_BATCH_MAX - 1);
    call_put_number(&path, "&env_id=", r->o->env_id);
    call_put_text(&path, "&prefix=", r->o->prefix);
    (void)command_fetch_list(r, text_string(&path), "values", remove_page);
    text_fini(&path);
    if (r->answer.result == CALLSIGN_DONE) {
        if (r->values_removed == 0) {
            command_warn_of_hidden_prefix(r, r->o->prefix);
        }
        command_print_value_count(r, "removed", r->values_removed);
        return CALLSIGN_DONE;
    }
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
    return command_fail(r);
}

enum callsign_result command_value_remove(struct command_state *r)
{
    struct callsign_value_change change;

    if (r->o->prefix != NULL) {
        return remove_prefix(r);
    }
    if (make_change(r, &change)) {
        (void)callsign_value_remove(r->c, &change, &r->answer);
    }
    if (r->answer.result == CALLSIGN_NOT_FOUND) {
        command_warn_of_hidden_value(r, r->o->name);
    }
    return command_finish(r, "removed");
}
