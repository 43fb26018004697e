#include <stddef.h>
#include <string.h>
#include <strings.h>

#include "base/decimal.h"
#include "base/timespan.h"
#include "client/c/mark.h"
#include "client/c/net/attempt.h"
#include "command/options/options.h"
#include "command/run/health_url.h"
#include "command/run/run_signals.h"
#include "command/run/signal_name.h"

enum {
    RETRIES_MAX = 1000,
    CHANGES_MAX = 500, /* more may not fit into JSON_DOC_NODES_MAX */
    DRAIN_DAYS_MAX = 30,
};

/* Lists of the commands that take an option, for a struct options_set. */
#define ON(command)    OPTIONS_ON(command)
#define SET(...)       OPTIONS_SET(__VA_ARGS__)
#define ON_ALL         OPTIONS_ALL
#define ON_GROUP       ON(GROUP_JOIN), ON(GROUP_LEAVE), ON(GROUP_LIST), ON(GROUP_WATCH)
#define ON_VALUE_READ  ON(VALUE_GET), ON(VALUE_LIST)
#define ON_VALUE_WRITE ON(VALUE_SET), ON(VALUE_REMOVE)
#define ON_ENV                                                                                     \
    ON(PUT), ON(GET), ON(REMOVE), ON(LIST), ON(BATCH), ON(WATCH), ON(CLAIM), ON(RUN_JOB),          \
        ON(HISTORY), ON_GROUP, ON_VALUE_READ, ON_VALUE_WRITE, ON(VALUE_EXPORT), ON(VALUE_IMPORT),  \
        ON(GATEWAY), ON(SERVICE_LIST), ON(HEALTH), ON(PS), ON(FORGET), ON(MOVE), ON(PAUSE),        \
        ON(RESUME)
#define ON_READ                                                                                    \
    ON(GET), ON(LIST), ON(GROUP_LIST), ON(HISTORY), ON_VALUE_READ, ON(SERVICE_LIST), ON(PS)
#define ON_WATCH ON(WATCH), ON(GROUP_WATCH)

const struct options_command_spec options_commands[OPTIONS_COMMANDS_N] = {
    [OPTIONS_PUT] = {"put", NULL, "NAME NODE_ID PROCESS_ID", 3, 3,
                     "register a process, or replace it"},
    [OPTIONS_GET] = {"get", NULL, "NAME...", 1, OPTIONS_ARGUMENTS_ANY,
                     "show the process with that name"},
    [OPTIONS_REMOVE] = {"remove", NULL, "NAME...", 1, CALLSIGN_BATCH_MAX,
                        "unregister; several names in one step"},
    [OPTIONS_LIST] = {"list", NULL, "[PREFIX]", 0, 1,
                      "list names and their processes, sorted by name"},
    [OPTIONS_BATCH] = {"batch", NULL, "[FILE]", 0, 1,
                       "run lines such as 'put NAME 3 42', all or none"},
    [OPTIONS_WATCH] = {"watch", NULL, "[NAME]", 0, 1, "print every change until interrupted"},
    [OPTIONS_HISTORY] = {"history", NULL, "NAME", 1, 1,
                         "show who held or changed a name or value, and why"},
    [OPTIONS_CLAIM] = {"claim", "take", "NAME NODE_ID", 2, 2,
                       "show the process, or get the right to start it"},
    [OPTIONS_CLAIM_CONFIRM] = {"claim", "confirm", "CLAIM_ID PROCESS_ID", 2, 2,
                               "register the process that was started"},
    [OPTIONS_CLAIM_ABORT] = {"claim", "abort", "CLAIM_ID", 1, 1,
                             "give up the claim; the next client gets it"},
    [OPTIONS_RUN_JOB] = {"run", NULL, "NAME -- COMMAND...", 2, OPTIONS_ARGUMENTS_ANY,
                         "wait for the name, and run a command that holds it"},
    [OPTIONS_PS] = {"ps", NULL, "[PREFIX]", 0, 1,
                    "show where singletons run, and how they last ended"},
    [OPTIONS_MOVE] = {"move", NULL, "NAME | --from HOST", 0, 1,
                      "stop a singleton, and give its lock to a standby"},
    [OPTIONS_DRAIN] = {"drain", NULL, "HOST", 1, 1,
                       "empty a host, and keep singletons away from it"},
    [OPTIONS_UNDRAIN] = {"undrain", NULL, "HOST", 1, 1,
                         "let singletons start on a drained host again"},
    [OPTIONS_PAUSE] = {"pause", NULL, "NAME", 1, 1, "stop a singleton, and keep it from starting"},
    [OPTIONS_RESUME] = {"resume", NULL, "NAME", 1, 1, "let a paused singleton start again"},
    [OPTIONS_FORGET] = {"forget", NULL, "NAME", 1, 1, "forget the former holders of a singleton"},
    [OPTIONS_VALUE_GET] = {"value", "get", "KEY", 1, 1, "print the bytes of a value"},
    [OPTIONS_VALUE_SET] = {"value", "set", "KEY TEXT", 2, 2,
                           "store up to 32 KiB; - is standard input"},
    [OPTIONS_VALUE_REMOVE] = {"value", "remove", "KEY | --prefix TEXT", 0, 1,
                              "remove a value, or all with a prefix"},
    [OPTIONS_VALUE_LIST] = {"value", "list", "[PREFIX]", 0, 1,
                            "list keys and sizes; with --json, also contents"},
    [OPTIONS_VALUE_EXPORT] = {"value", "export", "PREFIX FILE", 2, 2,
                              "save values at one revision; - is standard output"},
    [OPTIONS_VALUE_IMPORT] = {"value", "import", "FILE", 1, 1,
                              "set the values of an export; - is standard input"},
    [OPTIONS_GROUP_JOIN] = {"group", "join", "GROUP NODE_ID PROCESS_ID", 3, 3,
                            "add a process to a group"},
    [OPTIONS_GROUP_LEAVE] = {"group", "leave", "GROUP NODE_ID PROCESS_ID", 3, 3,
                             "remove a process from a group"},
    [OPTIONS_GROUP_LIST] = {"group", "list", "GROUP", 1, 1, "list the processes of a group"},
    [OPTIONS_GROUP_WATCH] = {"group", "watch", "GROUP", 1, 1,
                             "print every change of a group until interrupted"},
    [OPTIONS_NODE_LIST] = {"node", "list", "", 0, 0, "list the nodes that have or had a lease"},
    [OPTIONS_NODE_UP] = {"node", "up", "NODE_ID", 1, 1, "take or renew the lease of a node"},
    [OPTIONS_NODE_KEEP] = {"node", "keep", "NODE_ID", 1, 1,
                           "take a lease, and renew it until interrupted"},
    [OPTIONS_NODE_DOWN] = {"node", "down", "NODE_ID", 1, 1,
                           "revoke a lease: remove names, release locks"},
    [OPTIONS_NODE_SWEEP] = {"node", "sweep", "CLIENT", 1, 1,
                            "revoke the unused leases of a client"},
    [OPTIONS_ENV_LIST] = {"env", "list", "", 0, 0,
                          "count the names and values of each environment"},
    [OPTIONS_ENV_REMOVE] = {"env", "remove", "ENV_ID", 1, 1,
                            "remove all names and values of an environment"},
    [OPTIONS_MEMBER_LIST] = {"member", "list", "", 0, 0, "list the replicas of the cluster"},
    [OPTIONS_MEMBER_INVITE] = {"member", "invite", "[--replace ID]", 0, 1,
                               "print the command with which a host joins"},
    [OPTIONS_MEMBER_ADD] = {"member", "add", "ID PEER_ADDRESS HTTP_ADDRESS", 3, 3,
                            "add a replica; it votes once it has caught up"},
    [OPTIONS_MEMBER_REMOVE] = {"member", "remove", "ID", 1, 1, "remove a replica"},
    [OPTIONS_MEMBER_LEAD] = {"member", "lead", "ID", 1, 1, "make a replica the leader"},
    [OPTIONS_INVITATION_LIST] = {"invitation", "list", "", 0, 0,
                                 "list the invitations, and their state"},
    [OPTIONS_INVITATION_REVOKE] = {"invitation", "revoke", "ID", 1, 1,
                                   "revoke the invitation for the replica ID"},
    [OPTIONS_TOKEN_CREATE] = {"token", "create", "NAME ROLE [BINDING...]", 2, 8,
                              "print a new token for the whole cluster"},
    [OPTIONS_TOKEN_LIST] = {"token", "list", "", 0, 0, "list the tokens of the cluster"},
    [OPTIONS_TOKEN_REVOKE] = {"token", "revoke", "NAME|FINGERPRINT", 1, 1,
                              "revoke a token on all replicas"},
    [OPTIONS_CA_STATUS] = {"ca", "status", "", 0, 0, "show how far a rotation of the CA has come"},
    [OPTIONS_CA_ROTATE] = {"ca", "rotate", "", 0, 0, "replace the CA of the cluster, in steps"},
    [OPTIONS_CA_UPDATE] = {"ca", "update", "", 0, 0, "write the cluster's CAs to the file of --ca"},
    [OPTIONS_SNAPSHOT_SAVE] = {"snapshot", "save", "FILE", 1, 1,
                               "write a backup to a file; - is standard output"},
    [OPTIONS_SNAPSHOT_RESTORE] = {"snapshot", "restore", "FILE", 1, 1,
                                  "replace all names and values by those of a backup"},
    [OPTIONS_SNAPSHOT_INSPECT] = {"snapshot", "inspect", "FILE", 1, 1,
                                  "check a backup file and show its contents"},
    [OPTIONS_STATUS] = {"status", NULL, "", 0, 0, "show the cluster, as seen by one replica"},
    [OPTIONS_HEALTH] = {"health", NULL, "", 0, 0, "print the health, and return it as exit status"},
    [OPTIONS_TOP] = {"top", NULL, "", 0, 0, "show what each client and environment uses"},
    [OPTIONS_DOCTOR] = {"doctor", NULL, "", 0, 0, "find problems, and show how to fix them"},
    [OPTIONS_GATEWAY] = {"gateway", NULL, "", 0, 0, "serve Consul's keys, sessions and services"},
    [OPTIONS_SERVICE_LIST] = {"service", "list", "[SERVICE]", 0, 1,
                              "list the gateways' instances, and their health"},
    [OPTIONS_KUBERNETES_PUBLISH] = {"kubernetes", "publish", "NAME DIR ENDPOINTS", 3, 3,
                                    "Helm chart: keep the Secrets and members current"},
    [OPTIONS_KUBERNETES_RESTORE] = {"kubernetes", "restore", "NAME FILE ID", 3, 3,
                                    "Helm chart: restore a backup, once for each ID"},
    [OPTIONS_SANDBOX] = {"sandbox", NULL, "COMMAND...", 0, OPTIONS_ARGUMENTS_ANY,
                         "a test cluster with faults: see sandbox --help"},
    [OPTIONS_VERSION_COMMAND] = {"version", NULL, "", 0, 0,
                                 "show the versions of this program and a replica"},
    [OPTIONS_HELP_COMMAND] = {"help", NULL, "[COMMAND]", 0, 2, "show the help of a command"},
};

/* --- Values ---------------------------------------------------------------------------------- */

static bool to_u64(const char *value, uint64_t *ret)
{
    return decimal_parse(value, strlen(value), ret);
}

static bool set_env(struct options *o, char *value)
{
    o->has_env = true;
    return to_u64(value, &o->env_id);
}

static bool set_if_revision(struct options *o, char *value)
{
    o->has_if_revision = true;
    return to_u64(value, &o->if_revision);
}

static bool set_if_owner(struct options *o, char *value)
{
    const char *colon = strchr(value, ':');

    o->has_if_owner = true;
    return colon != NULL && decimal_parse(value, (size_t)(colon - value), &o->if_node_id) &&
           to_u64(colon + 1, &o->if_process_id);
}

static bool set_node(struct options *o, char *value)
{
    o->has_node = true;
    return to_u64(value, &o->node_id);
}

/* An empty variable in a script must not select all hosts. */
static bool set_host(struct options *o, char *value)
{
    o->host = value;
    return value[0] != '\0' && strlen(value) <= OPTIONS_HOST_BYTES_MAX;
}

static bool set_to(struct options *o, char *value)
{
    o->to = value;
    return value[0] != '\0' && strlen(value) <= OPTIONS_HOST_BYTES_MAX;
}

static bool set_reason(struct options *o, char *value)
{
    o->reason = value;
    return strlen(value) <= CHANNEL_REASON_MAX;
}

static bool set_for(struct options *o, char *value)
{
    if (!timespan_parse_ms(value, TIMESPAN_SECOND, &o->for_ms)) {
        return false;
    }
    return o->for_ms >= TIMESPAN_SECOND && o->for_ms <= (uint64_t)DRAIN_DAYS_MAX * TIMESPAN_DAY;
}

static bool set_incarnation(struct options *o, char *value)
{
    if (strcmp(value, "new") == 0) {
        o->incarnation = CALLSIGN_INCARNATION_NEW;
        return true;
    }
    return to_u64(value, &o->incarnation) && o->incarnation != 0 &&
           o->incarnation != CALLSIGN_INCARNATION_NEW;
}

static bool set_attribute(struct options *o, char *value)
{
    char *equals = strchr(value, '=');
    unsigned i = 0;

    if (equals == NULL || equals == value) {
        return false;
    }
    *equals = '\0';
    /* If an attribute is given several times, the last value is used, as with other options. */
    while (i < o->attributes_count && strcmp(o->attributes[2 * i], value) != 0) {
        i++;
    }
    if (i == OPTIONS_ATTRIBUTES_MAX) {
        *equals = '=';
        return false;
    }
    o->attributes[2 * i] = value;
    o->attributes[2 * i + 1] = equals + 1;
    if (i == o->attributes_count) {
        o->attributes_count++;
    }
    return true;
}

static bool set_consistency(struct options *o, char *value)
{
    o->has_consistency = true;
    if (strcasecmp(value, "stale") == 0) {
        o->consistency = CALLSIGN_STALE;
        return true;
    }
    o->consistency = CALLSIGN_LINEARIZABLE;
    return strcasecmp(value, "linearizable") == 0;
}

static bool set_at_least(struct options *o, char *value)
{
    o->has_at_least = true;
    o->consistency = CALLSIGN_AT_LEAST;
    return to_u64(value, &o->at_least);
}

/* Parses endpoints separated by commas or blanks. A port alone is refused, because 8101 would mean
 * the address 0.0.31.165. */
static bool set_endpoint(struct options *o, char *value)
{
    size_t before = o->endpoints_count;
    char *save = NULL;

    for (char *at = strtok_r(value, ", \t", &save); at != NULL;
         at = strtok_r(NULL, ", \t", &save)) {
        if (o->endpoints_count == CALLSIGN_ENDPOINTS_MAX || at[strspn(at, "0123456789")] == '\0') {
            return false;
        }
        o->endpoints[o->endpoints_count++] = at;
    }
    return o->endpoints_count > before;
}

static bool set_timeout(struct options *o, char *value)
{
    return timespan_parse_wait(value, &o->timeout_ms) && o->timeout_ms > 0;
}

static bool set_wait(struct options *o, char *value)
{
    o->has_wait = true;
    return timespan_parse_wait(value, &o->wait_ms);
}

static bool set_start_wait(struct options *o, char *value)
{
    o->has_start_wait = true;
    return timespan_parse_wait(value, &o->start_wait_ms);
}

static bool set_ttl(struct options *o, char *value)
{
    return timespan_parse_wait(value, &o->ttl_ms) && o->ttl_ms >= CALLSIGN_TTL_MIN_MS &&
           o->ttl_ms <= CALLSIGN_TTL_MAX_MS;
}

static bool set_expires(struct options *o, char *value)
{
    return timespan_parse_s(value, &o->expires_s) && o->expires_s > 0;
}

static bool set_grace(struct options *o, char *value)
{
    o->has_grace = true;
    return timespan_parse_s(value, &o->grace_s);
}

static bool set_hold(struct options *o, char *value)
{
    return timespan_parse_ms(value, TIMESPAN_SECOND, &o->hold_ms);
}

static bool set_max_time(struct options *o, char *value)
{
    return timespan_parse_ms(value, TIMESPAN_SECOND, &o->max_time_ms) && o->max_time_ms > 0;
}

static bool set_role(struct options *o, char *value)
{
    if (strcmp(value, "job") == 0) {
        o->role = CALLSIGN_ROLE_JOB;
        return true;
    }
    o->role = CALLSIGN_ROLE_SERVICE;
    return strcmp(value, "service") == 0;
}

static bool set_stop_timeout(struct options *o, char *value)
{
    o->has_stop_timeout = true;
    return timespan_parse_wait(value, &o->stop_timeout_ms);
}

static bool set_stop_signal(struct options *o, char *value)
{
    o->stop_signal = signal_name_parse(value);
    return run_signals_may_stop(o->stop_signal);
}

static bool set_kill_mode(struct options *o, char *value)
{
    o->is_kill_mode_mixed = strcmp(value, "mixed") == 0;
    return o->is_kill_mode_mixed || strcmp(value, "all") == 0;
}

/* An empty variable in a script must not give a check that always passes. */
static bool set_health_cmd(struct options *o, char *value)
{
    o->health.command = value;
    return value[strspn(value, " \t\n")] != '\0';
}

static bool set_health_url(struct options *o, char *value)
{
    o->health.url = value;
    return health_url_is_valid(value);
}

static bool set_health_interval(struct options *o, char *value)
{
    o->health.is_tuned = true;
    return timespan_parse_wait(value, &o->health.interval_ms) && o->health.interval_ms > 0;
}

static bool set_health_timeout(struct options *o, char *value)
{
    o->health.is_tuned = true;
    return timespan_parse_wait(value, &o->health.timeout_ms) && o->health.timeout_ms > 0;
}

static bool set_health_retries(struct options *o, char *value)
{
    uint64_t retries;

    if (!to_u64(value, &retries) || retries == 0 || retries > RETRIES_MAX) {
        return false;
    }
    o->health.is_tuned = true;
    o->health.retries = (unsigned)retries;
    return true;
}

static bool set_health_start_period(struct options *o, char *value)
{
    return timespan_parse_wait(value, &o->health.start_period_ms);
}

static bool set_skip_status(struct options *o, char *value)
{
    o->has_skip_status = true;
    return to_u64(value, &o->skip_status) && o->skip_status <= UINT8_MAX;
}

static bool set_keep(struct options *o, char *value)
{
    return to_u64(value, &o->keep) && o->keep > 0;
}

static bool set_limit(struct options *o, char *value)
{
    return to_u64(value, &o->limit) && o->limit > 0 && o->limit <= CHANGES_MAX;
}

static bool set_above(struct options *o, char *value)
{
    return to_u64(value, &o->above);
}

static bool set_after(struct options *o, char *value)
{
    o->has_after = true;
    return mark_parse_position(value, &o->after, &o->mark);
}

static bool set_color(struct options *o, char *value)
{
    static const char *const colors[] = {"auto", "always", "never"};

    for (size_t i = 0; i < sizeof(colors) / sizeof(colors[0]); i++) {
        if (strcasecmp(value, colors[i]) == 0) {
            o->color = colors[i];
            return true;
        }
    }
    return false;
}

/* --- The options ------------------------------------------------------------------------------ */

#define TO(member) offsetof(struct options, member)

const struct options_spec options_specs[] = {
    {"env", "N", SET(ON_ENV), set_env, 0,
     "the environment, by default 1. Inside 'callsign\nrun', values default to the lock's "
     "environment.\nps and move --from search all environments"},
    {"if-absent", NULL, SET(ON(PUT), ON(VALUE_SET)), NULL, TO(if_absent),
     "only if the name is free, or the key has no value"},
    {"if-held", NULL, SET(ON_VALUE_WRITE, ON(BATCH), ON(VALUE_IMPORT)), NULL, TO(if_held),
     "require the guard that values have inside\n'callsign run', also in a batch of names"},
    {"unguarded", NULL, SET(ON_VALUE_WRITE, ON(BATCH), ON(VALUE_IMPORT)), NULL, TO(is_unguarded),
     "inside 'callsign run': change values even if its\nlock is lost"},
    {"values", NULL, SET(ON(WATCH), ON(HISTORY)), NULL, TO(with_values),
     "watch: also the values whose keys match; with\n--json, their contents in base64. history: "
     "the\nvalue with that key instead of the name"},
    {"changes", NULL, SET(ON(HISTORY)), NULL, TO(with_changes),
     "for a singleton on a terminal: also the changes\nof its name and value, and its queue"},
    {"limit", "N", SET(ON(HISTORY)), set_limit, 0, "show the last N changes (100); up to 500"},
    {"keys-only", NULL, SET(ON(VALUE_LIST)), NULL, TO(keys_only),
     "leave out the contents, also with --json"},
    {"separator", "TEXT", SET(ON(VALUE_LIST)), NULL, TO(separator),
     "show keys that have TEXT after the prefix only up\nto it, as one row for each folder"},
    {"replace", NULL, SET(ON(SNAPSHOT_RESTORE), ON(MEMBER_INVITE)), NULL, TO(replace),
     "restore: also if names or values exist; they are\nremoved. invite: the host takes the place "
     "of a\ndead replica"},
    {"above", "REVISION", SET(ON(SNAPSHOT_RESTORE), ON(KUBERNETES_RESTORE)), set_above, 0,
     "the highest revision that may have been used; the\nnew one is higher, whatever the clocks "
     "show"},
    {"with-config-map", NULL, SET(ON(KUBERNETES_PUBLISH), ON(KUBERNETES_RESTORE)), NULL,
     TO(with_config_map), "follow the orders in the ConfigMap NAME (required)"},
    {"expires", "TIME", SET(ON(MEMBER_INVITE), ON(TOKEN_CREATE)), set_expires, 0,
     "how long it is valid, as in 30m, 12h or 90d\n(an invitation: 1h; a token: without a limit)"},
    {"fresh", NULL, SET(ON(CA_ROTATE)), NULL, TO(fresh),
     "make a new CA even if a rotation has begun"},
    {"grace", "TIME", SET(ON(CA_ROTATE)), set_grace, 0,
     "time for the clients to get the new CA before the\nreplicas use it (7d)"},
    {"keep", "N", SET(ON(SNAPSHOT_SAVE)), set_keep, 0,
     "FILE is a directory: add a backup with the time in\nits name, and keep this cluster's newest "
     "N"},
    {"without-authority", NULL, SET(ON(SNAPSHOT_SAVE)), NULL, TO(without_authority),
     "leave out lunatic nodes, and the secrets that let\na reader of the backup add nodes"},
    {"with-credentials", NULL, SET(ON(SNAPSHOT_SAVE)), NULL, TO(with_credentials),
     "add the tokens and the key of the CA, for callsignd\ninit --from-backup; a reader can pose "
     "as a replica"},
    {"if-revision", "N", SET(ON(PUT), ON(REMOVE), ON_VALUE_WRITE), set_if_revision, 0,
     "only if the entry or value has that revision"},
    {"if-owner", "NODE:PROCESS", SET(ON(REMOVE)), set_if_owner, 0,
     "only if that process has the name"},
    {"prefix", "TEXT", SET(ON(LIST), ON(WATCH), ON(VALUE_LIST), ON(VALUE_REMOVE)), NULL, TO(prefix),
     "only names or keys that begin with TEXT"},
    {"unleased", NULL, SET(ON(LIST)), NULL, TO(unleased),
     "only names without a lease, which stay when their\nnode dies; in all environments, or that "
     "of "
     "--env"},
    {"node", "NODE_ID", SET(ON(LIST), ON(GROUP_LIST), ON_WATCH), set_node, 0,
     "only names of that node"},
    {"host", "HOST", SET(ON(PS)), set_host, 0,
     "only singletons that run or wait on that host, or\nare free and last ran there"},
    {"to", "HOST", SET(ON(MOVE), ON(DRAIN)), set_to, 0,
     "the host that gets the lock (default: that of the\nnext connected standby; for drain, the "
     "one with\nthe fewest services)"},
    {"from", "HOST", SET(ON(MOVE)), set_host, 0,
     "move each service of that host that has a\nstandby elsewhere, and list what remains"},
    {"dry-run", NULL, SET(ON(MOVE), ON(DRAIN)), NULL, TO(dry_run),
     "drain, move --from: only show what would happen"},
    {"start-wait", "TIME", SET(ON(MOVE), ON(DRAIN)), set_start_wait, 0,
     "how long to wait for the successor to start (default:\nwithout a limit); then the exit "
     "status "
     "is 5. With 0,\nsucceed as soon as it has the lock"},
    {"reason", "TEXT", SET(ON(PAUSE), ON(DRAIN), ON(UNDRAIN)), set_reason, 0,
     "why it is paused or drained, in up to 120 bytes"},
    {"for", "TIME", SET(ON(DRAIN)), set_for, 0,
     "how long the drain lasts after the command has\nexited (1h); 1s to 30d"},
    {"when-safe", NULL, SET(ON(DRAIN)), NULL, TO(when_safe),
     "wait until each service has a standby, and the\ncluster can spare the host's replica"},
    {"any-host", NULL, SET(ON(DRAIN)), NULL, TO(any_host),
     "also a host that the cluster does not know"},
    {"all", NULL, SET(ON(UNDRAIN)), NULL, TO(all),
     "end all drains of the host, also those of others"},
    {"exclusive", NULL, SET(ON(PAUSE)), NULL, TO(exclusive),
     "exit with 3 if it is already paused, even by the\nsame token for the same reason"},
    {"existing", NULL, SET(ON(PAUSE)), NULL, TO(existing),
     "exit with 3 unless the name has a present or former\nholder, or a waiter, even if it is "
     "paused"},
    {"force", NULL, SET(ON(MOVE), ON(DRAIN), ON(PAUSE), ON(RESUME), ON(NODE_DOWN)), NULL, TO(force),
     "drain: even if the cluster then loses its majority;\nmove: also a running job, which then "
     "runs again;\npause, resume: also an unknown name, or a "
     "second\npause; node down: also a node that has a lock or\nwaits for one"},
    {"consistency", "LEVEL", SET(ON_READ), set_consistency, 0,
     "linearizable (default), or stale: served\nimmediately, even without a quorum"},
    {"at-least", "REVISION", SET(ON_READ), set_at_least, 0, "read at that revision or a later one"},
    {"after", "REVISION[-MARK]", SET(ON(GET), ON_WATCH), set_after, 0,
     "get: wait for a change after that revision; watch:\nbegin after it. To resume a watch, give "
     "the position\nthat watch --json prints. With the history MARK, a\nrebuilt cluster is "
     "detected"},
    {"lock", "NAME", SET(ON(HEALTH)), NULL, TO(lock),
     "judge this lock instead of the cluster: ok,\nno_holder, starting, stopping, unstable or "
     "no_standby"},
    {"has-leader", NULL, SET(ON(HEALTH)), NULL, TO(has_leader),
     "succeed while the replica knows a leader, even if\nthe cluster cannot commit; for probes "
     "that restart"},
    {"wait", "TIME",
     SET(ON(GET), ON(CLAIM), ON(RUN_JOB), ON(HEALTH), ON(MOVE), ON(DRAIN), ON(PAUSE)), set_wait, 0,
     "how long to wait until the names are registered;\nwith --after: for a change (up to 30); "
     "claim: for\nthe claim of another client to end (up to 30);\nrun: for the name (default: "
     "without a limit);\nmove, pause: for the holder to stop (the same);\ndrain: also for jobs and "
     "--when-safe (the same);\nhealth: until the lock "
     "is ok; 0 tries once"},
    {"ttl", "TIME", SET(ON(CLAIM), ON(RUN_JOB), ON(NODE_UP), ON(NODE_KEEP)), set_ttl, 0,
     "how long a claim or a lease lasts (10); 1s to 10m"},
    {"role", "ROLE", SET(ON(RUN_JOB)), set_role, 0,
     "job or service. By default, --restart means a\nservice, and the options for cron jobs mean a "
     "job"},
    {"restart", NULL, SET(ON(RUN_JOB)), NULL, TO(restart),
     "for services: if the name is lost or the command\nis unhealthy, queue again for the next "
     "start"},
    {"stop-signal", "SIGNAL", SET(ON(RUN_JOB)), set_stop_signal, 0,
     "asks the command to stop: TERM (default), INT,\nQUIT, HUP, USR1, USR2, WINCH, ALRM, PWR or\n"
     "RTMIN+N. run itself takes it as it takes SIGTERM"},
    {"stop-timeout", "TIME", SET(ON(RUN_JOB)), set_stop_timeout, 0,
     "the time until SIGKILL when run stops the command;\nup to 1h, while the lease lasts. With a "
     "--ttl of\n10 s, a planned stop has 30 s, and others 2.3 s"},
    {"kill-mode", "MODE", SET(ON(RUN_JOB)), set_kill_mode, 0,
     "all (default), or mixed for a service with workers:\nonly the command gets the stop signal "
     "and SIGHUP"},
    {"health-cmd", "COMMAND", SET(ON(RUN_JOB)), set_health_cmd, 0,
     "a check for /bin/sh. If it keeps failing, the\ncommand is stopped, and the name is released"},
    {"health-url", "URL", SET(ON(RUN_JOB)), set_health_url, 0,
     "a check that sends GET to this http:// or https://\nURL; a status from 200 to 399 passes"},
    {"health-interval", "TIME", SET(ON(RUN_JOB)), set_health_interval, 0,
     "the wait before each check (5); up to 1h"},
    {"health-timeout", "TIME", SET(ON(RUN_JOB)), set_health_timeout, 0,
     "a check that takes longer fails (3); up to 1h"},
    {"health-retries", "N", SET(ON(RUN_JOB)), set_health_retries, 0,
     "failures in a row that make the command\nunhealthy (3); 1 to 1000"},
    {"health-start-period", "TIME", SET(ON(RUN_JOB)), set_health_start_period, 0,
     "failures do not count for this long, or until the\nfirst success (0); also for systemd's "
     "watchdog"},
    {"publish-health-output", NULL, SET(ON(RUN_JOB)), NULL, TO(health.publishes_output),
     "store the last line of a failed check in the\nhistory, which all readers and backups get"},
    {"max-time", "TIME", SET(ON(RUN_JOB)), set_max_time, 0,
     "stop a command that runs for longer, as in 90 or\n2h, and exit with 124"},
    {"let-finish", NULL, SET(ON(RUN_JOB)), NULL, TO(lets_finish),
     "when the command exits, wait for the daemons that\nit has left as for other processes, and "
     "not 5 s"},
    {"stop-leftovers", NULL, SET(ON(RUN_JOB)), NULL, TO(stops_leftovers),
     "when the command exits, stop what it has left\nrunning, instead of waiting for it"},
    {"hold", "TIME", SET(ON(RUN_JOB)), set_hold, 0,
     "keep the name for at least this long, as in 90 or\n5m, also if the command exits earlier or "
     "fails"},
    {"skip-status", "N", SET(ON(RUN_JOB)), set_skip_status, 0,
     "if the name is still taken after --wait, exit with\nN (0 to 255) and print no message"},
    {"chunk", NULL, SET(ON(BATCH)), NULL, TO(chunk),
     "for long files: apply the operations in groups\nthat fit into a request, each of them all or "
     "none"},
    {"address", "TEXT", SET(ON(RUN_JOB), ON(NODE_UP), ON(NODE_KEEP)), NULL, TO(address),
     "address of the node, shown to other clients"},
    {"attribute", "NAME=TEXT", SET(ON(NODE_UP), ON(NODE_KEEP)), set_attribute, 0,
     "shown with the address; may be repeated, up to 16\ntimes"},
    {"incarnation", "N",
     SET(ON(PUT), ON(REMOVE), ON(BATCH), ON(CLAIM), ON(GROUP_JOIN), ON(GROUP_LEAVE), ON(NODE_UP),
         ON(NODE_KEEP), ON(NODE_DOWN)),
     set_incarnation, 0,
     "only if this is the node's current incarnation.\nWith node up and node keep, \"new\" begins "
     "one and\nprints its number: all names of the last run are\nremoved, and its late requests "
     "are refused"},
    {"locate", NULL, SET(ON(GET)), NULL, TO(locate),
     "also print the address and the attributes of the\nnode"},
    {"listen", "HOST:PORT", SET(ON(GATEWAY)), NULL, TO(gateway.listen),
     "its address (127.0.0.1:8500). Beyond loopback it\nneeds --http-cert and --secret-file, or "
     "--insecure"},
    {"http-cert", "FILE", SET(ON(GATEWAY)), NULL, TO(gateway.http_cert),
     "PEM, serve HTTPS with this certificate"},
    {"http-key", "FILE", SET(ON(GATEWAY)), NULL, TO(gateway.http_key),
     "PEM, its key (default: in the same file)"},
    {"http-name", "NAMES", SET(ON(GATEWAY)), NULL, TO(gateway.http_names),
     "host names that clients may use, with commas, in\naddition to localhost and that of the "
     "machine"},
    {"insecure", NULL, SET(ON(GATEWAY)), NULL, TO(gateway.insecure),
     "listen beyond loopback without TLS or a secret;\nincludes --insecure-token"},
    {"datacenter", "NAME", SET(ON(GATEWAY)), NULL, TO(gateway.datacenter),
     "the name of the data center (dc1)"},
    {"node-name", "NAME", SET(ON(GATEWAY)), NULL, TO(gateway.node_name),
     "the node of its sessions and services; unique for\neach gateway (default: the host name)"},
    {"advertise", "ADDRESS", SET(ON(GATEWAY)), NULL, TO(gateway.advertise),
     "the address of that node (default: the first IPv4\naddress of the host)"},
    {"secret-file", "FILE", SET(ON(GATEWAY)), NULL, TO(gateway.secret_file),
     "clients must send this secret as their token"},
    {"services-file", "FILE", SET(ON(GATEWAY)), NULL, TO(gateway.services_file),
     "keeps the registered services across restarts"},
    {"allow-checks-to", "CIDRS", SET(ON(GATEWAY)), NULL, TO(gateway.allow_checks_to),
     "networks that checks may connect to, with commas\n(default: only the addresses of this "
     "host)"},
    {"endpoint", "URL", SET(ON_ALL), set_endpoint, 0,
     "addresses of replicas, with commas, or repeated\n(default: CALLSIGN_ENDPOINTS, "
     "or " OPTIONS_ENDPOINT_DEFAULT ")"},
    {"fixed-endpoints", NULL, SET(ON_ALL), NULL, TO(fixed_endpoints),
     "do not learn the other members of the cluster\n(CALLSIGN_FIXED_ENDPOINTS=1)"},
    {"profile", "NAME", SET(ON_ALL), NULL, TO(profile),
     "section of ~/.config/callsign/config with these\noptions (CALLSIGN_PROFILE, or [default])"},
    {"timeout", "TIME", SET(ON_ALL), set_timeout, 0,
     "for the command, over all endpoints (5; to save or\nrestore: 600 without progress); doctor: "
     "for each\nrequest. Ends early if no replica can be reached"},
    {"token-file", "FILE", SET(ON_ALL), NULL, TO(token_file),
     "file with the bearer token (CALLSIGN_TOKEN_FILE)"},
    {"insecure-token", NULL, SET(ON_ALL), NULL, TO(insecure_token),
     "also send the token over http to other machines\n(CALLSIGN_INSECURE_TOKEN=yes)"},
    {"ca", "FILE", SET(ON_ALL), NULL, TO(ca_file),
     "PEM, the CAs to trust (CALLSIGN_CA, or those of\nthe system); makes https the default "
     "scheme"},
    {"cert", "FILE", SET(ON_ALL), NULL, TO(cert_file),
     "PEM, certificate of this client (CALLSIGN_CERT)"},
    {"key", "FILE", SET(ON_ALL), NULL, TO(key_file),
     "PEM, its key (CALLSIGN_KEY, or in the same file)"},
    {"color", "WHEN", SET(ON_ALL), set_color, 0, "auto (default): on a terminal; always; never"},
    {"headers", NULL, SET(ON_ALL), NULL, TO(headers),
     "print headings and details as on a terminal"},
    {"json", NULL, SET(ON_ALL), NULL, TO(json), "print JSON, also on failure"},
    {"help", NULL, SET(ON_ALL), NULL, 0, "print this help and exit; also -h"},
    {"version", NULL, SET(ON_ALL), NULL, 0, "print the version and exit; also -V"},
};

const unsigned options_specs_count = sizeof(options_specs) / sizeof(options_specs[0]);
_Static_assert(sizeof(options_specs) / sizeof(options_specs[0]) <= OPTIONS_SPECS_MAX,
               "OPTIONS_SPECS_MAX is too small");
