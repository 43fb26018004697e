#include "command/cli.h"

#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/redact.h"
#include "client/c/call.h"
#include "command/cli_lease.h"
#include "command/cli_state.h"
#include "consul/agent/sweeper.h"
#include "consul/keys/whole.h"
#include "consul/sessions/session.h"

/* --- Failures --------------------------------------------------------------------- */

/* Returns advice to append to the error message, or "". */
static const char *advise(const struct options *o, const struct callsign_answer *a)
{
    if (a->result == CALLSIGN_UNAVAILABLE) {
        if (o->has_options) {
            return "; run 'callsign doctor' with the same endpoints to find the reason";
        }
        return "; run 'callsign doctor' to find the reason";
    }
    if (strcmp(a->code, "unauthorized") == 0 && o->token_file == NULL) {
        return "; give it with --token-file FILE";
    }
    return "";
}

/* The command that shows whether a write took effect. */
static const char *where_to_look(enum options_command command)
{
    switch (command) {
    case OPTIONS_TOKEN_CREATE:
    case OPTIONS_TOKEN_REVOKE:
        return "token list";
    case OPTIONS_CA_ROTATE:
        return "ca status";
    case OPTIONS_MEMBER_INVITE:
    case OPTIONS_INVITATION_REVOKE:
        return "invitation list";
    case OPTIONS_MEMBER_ADD:
    case OPTIONS_MEMBER_REMOVE:
    case OPTIONS_MEMBER_LEAD:
        return "member list";
    case OPTIONS_NODE_UP:
    case OPTIONS_NODE_KEEP:
    case OPTIONS_NODE_DOWN:
    case OPTIONS_NODE_SWEEP:
        return "node list";
    case OPTIONS_GROUP_JOIN:
    case OPTIONS_GROUP_LEAVE:
        return "group list";
    case OPTIONS_VALUE_SET:
        return "value get";
    case OPTIONS_VALUE_REMOVE:
        return "value list";
    case OPTIONS_MOVE:
    case OPTIONS_DRAIN:
    case OPTIONS_UNDRAIN:
    case OPTIONS_PAUSE:
    case OPTIONS_RESUME:
    case OPTIONS_FORGET:
        return "ps";
    case OPTIONS_ENV_REMOVE:
        return "env list";
    case OPTIONS_SNAPSHOT_RESTORE:
    case OPTIONS_KUBERNETES_RESTORE:
        return "status";
    default:
        return "get";
    }
}

static void explain(const struct options *o, const struct callsign_answer *a)
{
    (void)fprintf(stderr, "callsign: ");
    switch (a->result) {
    case CALLSIGN_NOT_FOUND:
        if (strcmp(a->code, "process_not_found") == 0 && o->name != NULL) {
            print_visible(stderr, o->name);
            (void)fprintf(stderr, " is not registered in environment %" PRIu64 "\n", o->env_id);
            return;
        }
        break;
    case CALLSIGN_UNAVAILABLE:
        (void)fprintf(stderr, "unavailable, nothing was changed: ");
        break;
    case CALLSIGN_UNKNOWN:
        if (strcmp(a->code, "not_finished") == 0) {
            (void)fputs("not finished yet: ", stderr);
        } else if (!o->chunk) { /* with --chunk, the message says which lines were applied */
            (void)fprintf(stderr,
                          "the outcome is unknown: the write may have taken effect, or may "
                          "still. Check with 'callsign %s': ",
                          where_to_look(o->command));
        }
        break;
    case CALLSIGN_REFUSED:
        (void)fputs("refused (", stderr);
        print_visible(stderr, a->code);
        (void)fputs("): ", stderr);
        break;
    case CALLSIGN_DONE:
    case CALLSIGN_INVALID:
    case CALLSIGN_FAILED:
    case CALLSIGN_UNCHANGED:
        break;
    }
    print_visible(stderr, a->message);
    (void)fprintf(stderr, "%s\n", advise(o, a));
}

static void explain_unused_timeout(const struct cli_state *r)
{
    const bool is_early = clock_now_ms() - r->started_ms < r->o->timeout_ms / 2;

    if (is_early && strcmp(r->answer.code, "unreachable") == 0 &&
        options_is_given(r->o, "timeout")) {
        (void)fputs("callsign: --timeout waits only while a replica accepts connections\n", stderr);
    }
}

enum callsign_result cli_fail(const struct cli_state *r)
{
    if (r->form == PRINT_JSON) {
        print_failure_json(stdout, &r->answer);
    } else {
        explain(r->o, &r->answer);
        explain_unused_timeout(r);
        if (r->answer.has_entry) {
            print_entry(stdout, r->form, &r->answer.entry);
        }
    }
    return r->answer.result;
}

enum callsign_result cli_finish_quietly(const struct cli_state *r)
{
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    return CALLSIGN_DONE;
}

enum callsign_result cli_fail_here(struct cli_state *r, const char *what, const char *why)
{
    r->answer.result = CALLSIGN_FAILED;
    (void)snprintf(r->answer.code, sizeof(r->answer.code), "file");
    (void)snprintf(r->answer.message, sizeof(r->answer.message), "%s: %s", what, why);
    return cli_fail(r);
}

void cli_warn(const char *what, const char *why)
{
    struct pollfd out = {.fd = STDERR_FILENO, .events = POLLOUT};

    if (poll(&out, 1, 0) == 1) {
        char line[2 * CALLSIGN_MESSAGE_MAX];
        struct text_buf visible;

        (void)snprintf(line, sizeof(line), "%s%s%s", what, why[0] != '\0' ? ": " : "", why);
        text_init(&visible, 4 * sizeof(line) + 1);
        text_put_visible(&visible, line);
        (void)fprintf(stderr, "callsign: %s\n", text_string(&visible));
        text_fini(&visible);
    }
}

void cli_pass_warning(const struct cli_body *body)
{
    char text[CALLSIGN_MESSAGE_MAX];

    if (json_doc_string(&body->doc, 0, "warning", text, sizeof(text))) {
        (void)fputs("callsign: warning: ", stderr);
        print_visible(stderr, text);
        (void)fputc('\n', stderr);
    }
}

void cli_mention_hidden(const struct cli_state *r, const char *what)
{
    if (r->hidden > 0) {
        (void)printf("internal %s of gateways: %" PRIu64 "; --json shows them\n", what, r->hidden);
    }
}

static void show_entry(struct cli_state *r, const struct callsign_entry *entry)
{
    struct cli_lease lease;

    if (cli_lease_find(r, entry->node_id, &lease)) {
        if (r->rows.host != NULL) {
            r->rows.host = ""; /* the column of the node has the session's host */
        }
        print_labelled_entry(stdout, &r->rows, entry, lease.host,
                             lease.has_ended ? "lock delay" : "session");
    } else {
        print_entry_row(stdout, r->form, &r->rows, entry);
    }
}

enum callsign_result cli_finish_entry(struct cli_state *r, const char *done)
{
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    show_entry(r, &r->answer.entry);
    if (done != NULL && r->form == PRINT_TABLE) {
        (void)printf("%s\n", done);
    }
    return CALLSIGN_DONE;
}

enum callsign_result cli_finish(const struct cli_state *r, const char *done, ...)
{
    va_list args;

    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    if (r->form == PRINT_JSON) {
        (void)printf("{\"outcome\":\"done\"}\n");
    } else if (r->form == PRINT_TABLE) {
        va_start(args, done);
        (void)vprintf(done, args);
        va_end(args);
        (void)putchar('\n');
    }
    return CALLSIGN_DONE;
}

enum callsign_result cli_finish_removed(const struct cli_state *r, uint64_t removed)
{
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    if (r->form == PRINT_JSON) {
        (void)printf("{\"removed\":%" PRIu64, removed);
        print_end_with_count(stdout, "values_removed", r->values_removed);
    } else if (r->form == PRINT_TABLE) {
        (void)printf("names removed: %" PRIu64 "\n", removed);
    } else {
        (void)printf("%" PRIu64 "\n", removed);
    }
    if (r->form != PRINT_JSON && r->values_removed > 0) {
        FILE *out = r->form == PRINT_TABLE ? stdout : stderr; /* scripts read one number */

        (void)fprintf(out, "values removed: %" PRIu64 "\n", r->values_removed);
    }
    return CALLSIGN_DONE;
}

/* --- Names -------------------------------------------------------------------------- */

static enum callsign_result put(struct cli_state *r)
{
    const struct options *o = r->o;
    struct callsign_put p = {.env_id = o->env_id,
                             .name = o->name,
                             .node_id = o->node_id,
                             .process_id = o->process_id,
                             .if_absent = o->if_absent,
                             .has_if_revision = o->has_if_revision,
                             .if_revision = o->if_revision,
                             .incarnation = o->incarnation};

    (void)callsign_put(r->c, &p, &r->answer);
    return cli_finish_entry(r, r->answer.created ? "registered" : "replaced the previous process");
}

/* Looks up a name. Sets *ret_node only with --locate. */
static void look_up(struct cli_state *r, const struct callsign_get *g,
                    struct callsign_node_info *ret_node)
{
    if (r->o->locate) {
        (void)callsign_locate(r->c, g, ret_node, &r->answer);
    } else {
        (void)callsign_get(r->c, g, &r->answer);
    }
}

/* Waits until the name is registered; r->answer must be its "not found" response. Each long poll
 * waits up to CALLSIGN_WAIT_MAX_MS for the first change after a revision. */
static void await_name(struct cli_state *r, uint64_t until_ms, struct callsign_node_info *ret_node)
{
    struct callsign_answer missing = r->answer;
    uint64_t now_ms = clock_now_ms();

    (void)fflush(stdout); /* show the names found so far before waiting */
    while ((r->answer.result == CALLSIGN_NOT_FOUND || r->answer.result == CALLSIGN_UNCHANGED) &&
           missing.has_revision && now_ms < until_ms) {
        const uint64_t left_ms = until_ms - now_ms;
        const struct callsign_get g = {.env_id = r->o->env_id,
                                       .name = r->o->name,
                                       .has_after = true,
                                       .after = missing.revision,
                                       .mark = missing.mark,
                                       .wait_ms =
                                           (uint32_t)MIN(left_ms, (uint64_t)CALLSIGN_WAIT_MAX_MS)};

        look_up(r, &g, ret_node);
        if (r->answer.result == CALLSIGN_NOT_FOUND) {
            missing = r->answer;
        }
        now_ms = clock_now_ms();
    }
    if (r->answer.result == CALLSIGN_UNCHANGED) {
        r->answer = missing;
    }
}

static enum callsign_result get_one(struct cli_state *r, uint64_t until_ms)
{
    const struct options *o = r->o;
    struct callsign_get g = {.env_id = o->env_id,
                             .name = o->name,
                             .consistency = o->consistency,
                             .at_least = o->at_least,
                             .has_after = o->has_after,
                             .after = o->after,
                             .mark = o->mark,
                             .wait_ms = o->has_after ? o->wait_ms : 0};
    struct callsign_node_info node;

    look_up(r, &g, &node);
    if (r->answer.result == CALLSIGN_NOT_FOUND && !o->has_after) {
        await_name(r, until_ms, &node);
    }
    if (r->answer.result == CALLSIGN_DONE && o->locate) {
        print_location(stdout, r->form, &r->rows, &r->answer.entry, &node);
    } else {
        (void)cli_finish_entry(r, NULL);
    }
    if (r->answer.result == CALLSIGN_DONE && !o->locate) {
        cli_holder_explain(r, &r->answer.entry);
    } else if (r->answer.result == CALLSIGN_DONE || r->answer.result == CALLSIGN_NOT_FOUND) {
        cli_holder_explain(r, NULL);
    }
    return r->answer.result;
}

/* Several names are read one after the other. A name that is not registered does not prevent the
 * others, but sets the result. --wait is for all of them together. */
static enum callsign_result get(struct cli_state *r)
{
    static struct options one; /* static, because r->o keeps pointing to it */
    const uint64_t until_ms = clock_now_ms() + r->o->wait_ms;
    enum callsign_result worst = CALLSIGN_DONE;

    one = *r->o;
    r->o = &one;
    for (int i = 0; i < one.names_count; i++) {
        enum callsign_result result;

        one.name = one.names[i];
        result = get_one(r, until_ms);
        if (result != CALLSIGN_DONE && result != CALLSIGN_NOT_FOUND) {
            return result;
        }
        if (result != CALLSIGN_DONE) {
            worst = result;
        }
    }
    return worst;
}

static enum callsign_result remove_one(struct cli_state *r)
{
    const struct options *o = r->o;
    struct callsign_remove rem = {.env_id = o->env_id,
                                  .name = o->name,
                                  .has_if_owner = o->has_if_owner,
                                  .if_node_id = o->if_node_id,
                                  .if_process_id = o->if_process_id,
                                  .has_if_revision = o->has_if_revision,
                                  .if_revision = o->if_revision,
                                  .incarnation = o->incarnation};

    (void)callsign_remove(r->c, &rem, &r->answer);
    return cli_finish_entry(r, "removed");
}

static enum callsign_result remove_names(struct cli_state *r)
{
    if (r->o->names_count > 1) {
        return cli_remove_names(r);
    }
    return remove_one(r);
}

/* A terminal shows the gateways' own names only if a prefix or a node selects them. */
static bool is_hidden_name(const struct cli_state *r, const char *name)
{
    const bool has_prefix = r->o->prefix != NULL && r->o->prefix[0] != '\0';

    if (r->form != PRINT_TABLE || has_prefix || r->o->has_node) {
        return false;
    }
    return whole_is_internal(name) || pair_is_below(name, SESSION_PREFIX) ||
           pair_is_below(name, SESSION_HOLDER_PREFIX) || strcmp(name, SWEEPER_NAME) == 0;
}

static bool on_entry(void *data, const struct callsign_entry *entry)
{
    struct cli_state *r = data;

    progress_add(&r->progress, 1);
    if (is_hidden_name(r, entry->name)) {
        r->hidden++;
    } else {
        show_entry(r, entry);
    }
    return ferror(stdout) == 0;
}

static bool on_located_entry(void *data, const struct callsign_entry *entry,
                             const struct callsign_node_info *node)
{
    struct cli_state *r = data;
    const char *host = callsign_node_attribute(node, "callsign.host");
    bool wants_more;

    r->rows.host = host != NULL ? host : node->address;
    wants_more = on_entry(r, entry);
    r->rows.host = NULL;
    return wants_more;
}

/* A terminal also shows hosts. */
static void show_entries(struct cli_state *r, const struct callsign_list *l)
{
    if (r->form == PRINT_TABLE) {
        (void)callsign_locate_all(r->c, l, on_located_entry, r, &r->answer);
    } else {
        (void)callsign_list(r->c, l, on_entry, r, &r->answer);
    }
}

enum callsign_result cli_list(struct cli_state *r)
{
    const struct options *o = r->o;
    const struct callsign_list l = {.env_id = o->env_id,
                                    .prefix = o->prefix,
                                    .has_node = o->has_node,
                                    .node_id = o->node_id,
                                    .consistency = o->consistency,
                                    .at_least = o->at_least};

    if (o->unleased) {
        return cli_list_unleased(r);
    }
    progress_begin(&r->progress, "names", isatty(STDOUT_FILENO) == 0);
    show_entries(r, &l);
    progress_end(&r->progress);
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    print_no_entry(stdout, r->form, &r->rows);
    cli_mention_hidden(r, "names");
    if (r->form == PRINT_TABLE && !r->rows.begun && r->hidden == 0) {
        (void)printf("no names in environment %" PRIu64, o->env_id);
        if (o->prefix != NULL) {
            (void)fputs(" begin with ", stdout);
            print_visible(stdout, o->prefix);
        }
        (void)printf("%s\n", o->has_node ? " on that node" : "");
    }
    return CALLSIGN_DONE;
}

/* --- Watches ---------------------------------------------------------------------------- */

/* No history has this mark, so a watch from here begins with a reset. Revision 0 would not do that,
 * because it belongs to every history. */
static const struct print_position BEFORE_LISTING = {.revision = 1, .mark = UINT64_MAX};

struct cli_watcher {
    struct cli_state *r;
    struct print_position position; /* the last revision whose events were all printed */
};

static bool on_event(void *data, const struct callsign_event *event)
{
    struct cli_watcher *watcher = data;
    struct cli_state *r = watcher->r;

    if (event->kind == CALLSIGN_EVENT_RESET) {
        watcher->position = BEFORE_LISTING;
    } else if (event->is_last) {
        watcher->position.revision = event->revision;
        watcher->position.mark = event->mark;
    }
    print_event(stdout, r->form, &r->rows, event, &watcher->position);
    return fflush(stdout) == 0;
}

/* Runs until a signal ends the program. Each event is flushed, so no output is lost. */
enum callsign_result cli_watch(struct cli_state *r)
{
    const struct options *o = r->o;
    const struct callsign_watch w = {.env_id = o->env_id,
                                     .name = o->name,
                                     .prefix = o->prefix,
                                     .has_node = o->has_node,
                                     .node_id = o->node_id,
                                     .has_after = o->has_after,
                                     .after = o->after,
                                     .mark = o->mark,
                                     .with_values = o->with_values,
                                     .last_event = CALLSIGN_EVENT_NODE_CHANGED};
    struct cli_watcher watcher = {.r = r, .position = BEFORE_LISTING};

    if (o->has_after) {
        watcher.position = (struct print_position){.revision = o->after, .mark = o->mark};
    }
    (void)callsign_watch(r->c, &w, on_event, &watcher, &r->answer);
    return cli_finish_quietly(r);
}

/* --- Claims ------------------------------------------------------------------------- */

static enum callsign_result claim(struct cli_state *r)
{
    const struct options *o = r->o;
    const struct callsign_claim wanted = {.env_id = o->env_id,
                                          .name = o->name,
                                          .node_id = o->node_id,
                                          .ttl_ms = o->ttl_ms,
                                          .wait_ms = o->wait_ms,
                                          .incarnation = o->incarnation};
    struct callsign_claimed claimed = {.id = ""};

    (void)callsign_claim(r->c, &wanted, &claimed, &r->answer);
    if (r->answer.result != CALLSIGN_DONE || r->answer.has_entry) {
        return cli_finish_entry(r, NULL);
    }
    if (r->form == PRINT_JSON) {
        (void)printf("{\"claim_id\":\"%s\",\"expires_in_ms\":%" PRIu64 "}\n", claimed.id,
                     claimed.expires_in_ms);
    } else if (r->form == PRINT_TABLE) {
        (void)printf("No process is registered: start it within %.1f s, then run\n"
                     "callsign claim confirm %s PROCESS_ID\n",
                     (double)claimed.expires_in_ms / 1000, claimed.id);
    } else {
        (void)printf("claim\t%s\t%" PRIu64 "\n", claimed.id, claimed.expires_in_ms);
    }
    return CALLSIGN_DONE;
}

/* Reads the id of the claim from the command line. Returns false if it is too long. */
static bool read_claimed(struct cli_state *r, struct callsign_claimed *ret_claimed)
{
    if (strlen(r->o->name) >= sizeof(ret_claimed->id)) {
        r->answer.result = CALLSIGN_INVALID;
        (void)snprintf(r->answer.message, sizeof(r->answer.message),
                       "this is not the id of a claim");
        return false;
    }
    (void)snprintf(ret_claimed->id, sizeof(ret_claimed->id), "%s", r->o->name);
    return true;
}

static enum callsign_result claim_confirm(struct cli_state *r)
{
    struct callsign_claimed claimed;

    if (read_claimed(r, &claimed)) {
        (void)callsign_claim_confirm(r->c, &claimed, r->o->process_id, &r->answer);
    }
    return cli_finish_entry(r, "registered");
}

static enum callsign_result claim_abort(struct cli_state *r)
{
    struct callsign_claimed claimed;

    if (read_claimed(r, &claimed)) {
        (void)callsign_claim_abort(r->c, &claimed, &r->answer);
    }
    return cli_finish(r, "the claim has ended");
}

/* --- All commands ------------------------------------------------------------------------- */

static enum callsign_result (*const runs[OPTIONS_COMMANDS_N])(struct cli_state *) = {
    [OPTIONS_PUT] = put,
    [OPTIONS_GET] = get,
    [OPTIONS_REMOVE] = remove_names,
    [OPTIONS_LIST] = cli_list,
    [OPTIONS_BATCH] = cli_batch,
    [OPTIONS_WATCH] = cli_watch,
    [OPTIONS_HISTORY] = cli_history,
    [OPTIONS_CLAIM] = claim,
    [OPTIONS_CLAIM_CONFIRM] = claim_confirm,
    [OPTIONS_CLAIM_ABORT] = claim_abort,
    [OPTIONS_RUN_JOB] = cli_lead,
    [OPTIONS_PS] = cli_ps,
    [OPTIONS_MOVE] = cli_move,
    [OPTIONS_DRAIN] = cli_drain,
    [OPTIONS_UNDRAIN] = cli_undrain,
    [OPTIONS_PAUSE] = cli_pause,
    [OPTIONS_RESUME] = cli_resume,
    [OPTIONS_FORGET] = cli_forget,
    [OPTIONS_VALUE_GET] = cli_value_get,
    [OPTIONS_VALUE_SET] = cli_value_set,
    [OPTIONS_VALUE_REMOVE] = cli_value_remove,
    [OPTIONS_VALUE_LIST] = cli_value_list,
    [OPTIONS_VALUE_EXPORT] = cli_value_export,
    [OPTIONS_VALUE_IMPORT] = cli_value_import,
    [OPTIONS_SERVICE_LIST] = cli_service_list,
    [OPTIONS_GROUP_JOIN] = cli_group_join,
    [OPTIONS_GROUP_LEAVE] = cli_group_leave,
    [OPTIONS_GROUP_LIST] = cli_group_list,
    [OPTIONS_GROUP_WATCH] = cli_group_watch,
    [OPTIONS_NODE_LIST] = cli_node_list,
    [OPTIONS_NODE_UP] = cli_node_up,
    [OPTIONS_NODE_KEEP] = cli_node_keep,
    [OPTIONS_NODE_DOWN] = cli_node_down,
    [OPTIONS_NODE_SWEEP] = cli_node_sweep,
    [OPTIONS_ENV_LIST] = cli_env_list,
    [OPTIONS_ENV_REMOVE] = cli_env_remove,
    [OPTIONS_MEMBER_LIST] = cli_member_list,
    [OPTIONS_MEMBER_ADD] = cli_member_add,
    [OPTIONS_MEMBER_REMOVE] = cli_member_remove,
    [OPTIONS_MEMBER_LEAD] = cli_member_lead,
    [OPTIONS_MEMBER_INVITE] = cli_member_invite,
    [OPTIONS_INVITATION_LIST] = cli_invitation_list,
    [OPTIONS_INVITATION_REVOKE] = cli_invitation_revoke,
    [OPTIONS_TOKEN_CREATE] = cli_token_create,
    [OPTIONS_TOKEN_LIST] = cli_token_list,
    [OPTIONS_TOKEN_REVOKE] = cli_token_revoke,
    [OPTIONS_CA_STATUS] = cli_ca_status,
    [OPTIONS_CA_ROTATE] = cli_ca_rotate,
    [OPTIONS_CA_UPDATE] = cli_ca_update,
    [OPTIONS_SNAPSHOT_SAVE] = cli_snapshot_save,
    [OPTIONS_SNAPSHOT_RESTORE] = cli_snapshot_restore,
    [OPTIONS_SNAPSHOT_INSPECT] = cli_snapshot_inspect,
    [OPTIONS_STATUS] = cli_status,
    [OPTIONS_HEALTH] = cli_health,
    [OPTIONS_TOP] = cli_top,
    [OPTIONS_DOCTOR] = cli_doctor,
    [OPTIONS_KUBERNETES_PUBLISH] = cli_kubernetes_publish,
    [OPTIONS_KUBERNETES_RESTORE] = cli_kubernetes_restore,
    [OPTIONS_VERSION_COMMAND] = cli_version,
    [OPTIONS_HELP_COMMAND] = NULL, /* options_parse() handles this command */
};

static void name_cluster(const struct options *o)
{
    char shown[REDACT_URL_MAX];

    for (size_t i = 0; i < o->endpoints_count; i++) {
        (void)fputs(i == 0 ? "cluster: " : ", ", stdout);
        print_visible(stdout, redact_url(o->endpoints[i], shown, sizeof(shown)));
    }
    if (o->endpoints_profile != NULL) {
        (void)printf(" (profile %s)", o->endpoints_profile);
    }
    (void)putchar('\n');
}

enum callsign_result cli_run(struct callsign *c, const struct callsign_config *config,
                             const struct options *o, enum print_form form)
{
    static struct cli_state r;

    r = (struct cli_state){
        .c = c, .config = config, .o = o, .form = form, .started_ms = clock_now_ms()};
    if (form == PRINT_TABLE && options_is_destructive(o)) {
        name_cluster(o);
    }
    return runs[o->command](&r);
}
