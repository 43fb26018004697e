#include <stdbool.h>
#include <string.h>

#include "command/options/options.h"

enum { HELP_COLUMN = 32 };

#define ON(command) OPTIONS_ON(command)
#define SET(...)    OPTIONS_SET(__VA_ARGS__)

/* Help texts for specific commands. They replace the general text in options_specs when the help
 * covers only these commands. */
static const struct own_help {
    struct options_set commands;
    const char *option;
    const char *help;
} own_helps[] = {
    {SET(ON(GET)), "after",
     "wait for a change after that revision. With the\nhistory MARK that watch --json prints, a "
     "rebuilt\ncluster is detected"},
    {SET(ON(GET)), "wait",
     "how long to wait until the names are registered;\nwith --after: for a change (up to 30)"},
    {SET(ON(CLAIM)), "wait", "how long to wait for the claim of another client to\nend (up to 30)"},
    {SET(ON(RUN_JOB)), "wait",
     "how long to wait for the name (default: without a\nlimit); 0 tries once"},
    {SET(ON(HEALTH)), "env", "the environment of the lock (1)"},
    {SET(ON(HEALTH)), "wait", "how long to wait until the lock is ok"},
    {SET(ON(MOVE)), "env", "the environment (1; with --from: all that the\ntoken may read)"},
    {SET(ON(MOVE), ON(PAUSE)), "wait",
     "how long to wait for the holder to stop (default:\nwithout a limit); then the exit status is "
     "5, and\nthe cluster continues"},
    {SET(ON(MOVE)), "to",
     "the host that gets the lock (default: that of the\nnext connected standby)"},
    {SET(ON(MOVE)), "dry-run", "with --from: only show what would move"},
    {SET(ON(PAUSE)), "reason", "why it is paused, in up to 120 bytes"},
    {SET(ON(DRAIN)), "to",
     "the host that gets the services (default: for each\none, the standby's host with the fewest "
     "services)"},
    {SET(ON(DRAIN)), "dry-run", "only show what would happen"},
    {SET(ON(DRAIN)), "reason",
     "why it is drained, in up to 120 bytes. A host has\none drain for each reason"},
    {SET(ON(DRAIN)), "wait",
     "how long to wait for services to stop and jobs to\nend (default: without a limit); then the "
     "exit\nstatus is 5, and the host stays drained"},
    {SET(ON(UNDRAIN)), "reason",
     "the reason of the drain to end (default: the drain\nwithout a reason)"},
    {SET(ON(PS)), "env", "only this environment (default: all that the token\nmay read)"},
    {SET(OPTIONS_ALL_EXCEPT(ON(NODE_UP), ON(NODE_KEEP))), "incarnation",
     "only if this is the node's current incarnation"},
};

const char *const options_tasks[OPTIONS_COMMANDS_N] = {
    [OPTIONS_PUT] = "Register and find processes",
    [OPTIONS_RUN_JOB] = "Run a service or job on one host at a time",
    [OPTIONS_VALUE_GET] = "Manage values, groups, leases and environments",
    [OPTIONS_MEMBER_LIST] = "Operate the cluster",
    [OPTIONS_GATEWAY] = "Serve programs for Consul",
    [OPTIONS_KUBERNETES_PUBLISH] = "Internal commands of the Helm chart",
    [OPTIONS_SANDBOX] = "Test and learn",
};

const char options_token_rights[] =
    "Roles; each of the first four includes those before it:\n"
    "  metrics     read the metrics\n"
    "  read        read and watch names and values\n"
    "  write       change them, and hold leases and locks\n"
    "  admin       everything, including members, tokens and backups\n"
    "  join        register lunatic nodes\n"
    "  backup      save backups\n"
    "\n"
    "Bindings:\n"
    "  env=ID,...  only these environments\n"
    "  own-leases  with env: may take leases, and change only its own; run needs it\n"
    "  leases      instead of own-leases: may change the lease of any node\n"
    "  node=ID     registers and removes only processes of this node\n"
    "  own-names   with node: cannot replace the names of other nodes\n"
    "  names=N     adds no name to an environment that has N names\n"
    "  bytes=N     cannot make the values of an environment larger than N bytes\n";

static const char *help_of(const struct options_spec *spec, const struct options_set *commands)
{
    const struct options_set takes = options_set_intersect(&spec->commands, commands);

    for (size_t i = 0; i < sizeof(own_helps) / sizeof(own_helps[0]); i++) {
        if (options_set_includes(&own_helps[i].commands, &takes) &&
            strcmp(spec->name, own_helps[i].option) == 0) {
            return own_helps[i].help;
        }
    }
    return spec->help;
}

/* Prints the help of one option, as far as it concerns these commands. Its lines are aligned. */
static void print_spec(FILE *out, const struct options_spec *spec,
                       const struct options_set *commands)
{
    const char *line = help_of(spec, commands);
    int column = fprintf(out, "  --%s", spec->name);

    if (spec->argument != NULL) {
        column += fprintf(out, " %s", spec->argument);
    }
    while (line != NULL) {
        const int len = (int)strcspn(line, "\n");

        (void)fprintf(out, "%*s%.*s\n", HELP_COLUMN - column, "", len, line);
        if (line[len] == '\0') {
            break;
        }
        line += len + 1;
        column = 0;
    }
}

/* Returns the number of columns printed. */
static int print_command_name(FILE *out, const struct options_command_spec *spec)
{
    if (spec->sub == NULL) {
        return fprintf(out, "%s", spec->name);
    }
    return fprintf(out, "%s %s", spec->name, spec->sub);
}

/* Prints "Options of put, node up:", or "Options of every command:". */
static void print_heading(FILE *out, const struct options_set *commands)
{
    const char *comma = "";

    (void)fprintf(out, "\nOptions of ");
    if (options_set_is_all(commands)) {
        (void)fprintf(out, "every command:\n");
        return;
    }
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (options_set_has(commands, i)) {
            (void)fputs(comma, out);
            (void)print_command_name(out, &options_commands[i]);
            comma = ", ";
        }
    }
    (void)fprintf(out, ":\n");
}

/* Prints one line for each first word: the command, or the words that may follow. It leaves out
 * `kubernetes`, which only the chart runs. */
static void print_commands(FILE *out)
{
    const char *last = "";

    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        const struct options_command_spec *spec = &options_commands[i];

        if (strcmp(spec->name, "kubernetes") == 0) {
            continue;
        }
        if (options_tasks[i] != NULL) {
            (void)fprintf(out, "\n%s:", options_tasks[i]);
        }
        if (strcmp(spec->name, last) == 0) {
            (void)fprintf(out, " | %s", spec->sub);
        } else if (spec->sub != NULL) {
            (void)fprintf(out, "\n  %s %s", spec->name, spec->sub);
        } else {
            const int column = fprintf(out, "\n  %s %s", spec->name, spec->arguments) - 1;

            (void)fprintf(out, "%*s%s", HELP_COLUMN - column, "", spec->help);
        }
        last = spec->name;
    }
    (void)fputc('\n', out);
}

/* Prints how to write some of the commands, and what they do. */
static void print_usage(FILE *out, const struct options_set *commands)
{
    const char *before = "Usage:";

    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        const struct options_command_spec *spec = &options_commands[i];

        if (options_set_has(commands, i)) {
            (void)fprintf(out, "%6s callsign ", before);
            (void)print_command_name(out, spec);
            (void)fprintf(out, " [OPTION]...%s%s\n           %s\n",
                          spec->arguments[0] != '\0' ? " " : "", spec->arguments, spec->help);
            before = "";
        }
    }
}

/* Prints the options of `commands`, grouped by the commands that accept them. The overview has only
 * the global options, and no other help has them. */
static void print_options(FILE *out, const struct options_set *commands)
{
    const bool is_overview = options_set_is_all(commands);
    struct options_set heading = {0};
    bool has_time = false;

    for (unsigned i = 0; i < options_specs_count; i++) {
        const bool is_global = options_set_is_all(&options_specs[i].commands);
        const struct options_set takes =
            options_set_intersect(&options_specs[i].commands, commands);

        if (options_set_is_empty(&takes) || is_global != is_overview) {
            continue;
        }
        if (!options_set_equals(&takes, &heading)) {
            heading = takes;
            print_heading(out, &heading);
        }
        print_spec(out, &options_specs[i], commands);
        if (options_specs[i].argument != NULL && strcmp(options_specs[i].argument, "TIME") == 0) {
            has_time = true;
        }
    }
    if (has_time) {
        (void)fputs(OPTIONS_TIME_HELP, out);
    }
}

static void print_examples(FILE *out, const struct options_set *commands)
{
    const char *heading = "\nExamples:\n";

    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (options_set_has(commands, i) && options_examples[i] != NULL) {
            (void)fputs(heading, out);
            (void)fputs(options_examples[i], out);
            heading = "";
        }
    }
}

static void print_drain_notes(FILE *out, const struct options_set *commands)
{
    if (options_set_has(commands, OPTIONS_DRAIN)) {
        (void)fputs(
            "\nWhile a host is drained, no singleton starts there. drain moves each service to\n"
            "a standby, and waits for its start. It never stops a job, but waits for it and\n"
            "for its hold. A holder without a kind counts as a service. Inside 'callsign\n"
            "run', it ignores that lock. It covers all environments. The drain ends by itself;\n"
            "repeat the command to renew it.\n"
            "\nThe exit status is 0 when the host can be switched off: no singleton runs there,\n"
            "every successor has started, and the cluster keeps its majority. It is 1 for an\n"
            "unknown host, and 3 if a service has no standby elsewhere, the majority is at\n"
            "risk, or a successor fails. A drain that this call began is then ended. After a\n"
            "signal, the host stays drained.\n",
            out);
    }
    if (options_set_has(commands, OPTIONS_UNDRAIN)) {
        (void)fputs(
            "\nundrain ends the drain with that reason, or your token's drain without one, and\n"
            "names those that remain. It moves nothing back. It exits with 1 if it ends none\n"
            "while the host, or another spelling of it, stays drained.\n",
            out);
    }
}

static void print_notes(FILE *out, const struct options_set *commands)
{
    if (options_set_has(commands, OPTIONS_RUN_JOB)) {
        (void)fputs(
            "\nInside the command, callsign uses the cluster and the credentials of the lock,\n"
            "unless it is given others, or has another HOME with a profile. Values are in\n"
            "the environment of the lock, and names in environment 1. Changes of those values\n"
            "are refused once the lock is lost, unless they have --unguarded.\n",
            out);
    }
    if (options_set_has(commands, OPTIONS_PS) || options_set_has(commands, OPTIONS_FORGET)) {
        (void)fputs(
            "\nA singleton is a lock of 'callsign run' or of an election, or any lock that has\n"
            "had a waiter. 'callsign history NAME' shows its last 20 holders.\n",
            out);
    }
    if (options_set_has(commands, OPTIONS_MOVE)) {
        (void)fputs(
            "\nIt waits until the successor reports that its work has started, as with a health\n"
            "check. For any other successor, it waits 1 s and then for a heartbeat.\n"
            "\nThe exit status is 3 if no such standby is connected, if the successor fails, if\n"
            "the lock does not reach the host of --to, or if a singleton remains on the host\n"
            "of --from. A running job is stopped only with --force.\n",
            out);
    }
    print_drain_notes(out, commands);
    if (options_set_has(commands, OPTIONS_TOKEN_CREATE)) {
        (void)fprintf(out, "\n%s", options_token_rights);
    }
    if (options_set_has(commands, OPTIONS_GATEWAY)) {
        (void)fputs(
            "\nThe gateway runs until SIGTERM or SIGINT, also while the cluster is unavailable.\n"
            "SIGHUP reads its secret and certificate again. It ignores --timeout.\n",
            out);
    }
    if (options_set_has(commands, OPTIONS_NODE_SWEEP)) {
        (void)fputs(
            "\nCLIENT is the name of a token, or an address, as callsign top shows it. node\n"
            "sweep keeps the leases that have names, locks or claims, so it ends no holder.\n",
            out);
    }
    if (options_set_has(commands, OPTIONS_NODE_DOWN)) {
        (void)fputs(
            "\nnode down refuses a node that holds or awaits a lock. With --force, it counts as\n"
            "a release: the next holders begin immediately, even if the node still works. To\n"
            "stop a holder that may still work, move or pause its name instead.\n",
            out);
    }
}

static void print_statuses(FILE *out, const struct options_set *commands)
{
    const bool is_doctor = options_set_is_only(commands, OPTIONS_DOCTOR);

    (void)fputs(is_doctor ? "\n" : "\nExit status:\n", out);
    for (unsigned i = 0; i < options_statuses_count; i++) {
        const struct options_status *status = &options_statuses[i];
        const struct options_set affected = options_set_intersect(&status->commands, commands);
        const char *rest = strchr(status->help, '\n');

        if (options_set_is_all(commands) && options_set_count(&status->commands) == 1) {
            continue; /* only the help of that command has it */
        }
        if (!options_set_is_empty(&affected)) {
            (void)fprintf(out, "  %d  %.*s\n", status->status, (int)strcspn(status->help, "\n"),
                          status->help);
            if (rest != NULL) {
                (void)fprintf(out, "     %s\n", rest + 1);
            }
        }
    }
    if (options_set_is_all(commands)) {
        (void)fputs("get, run, doctor and health --lock have others: see their help.\n", out);
        return;
    }
    if (options_set_has(commands, OPTIONS_DOCTOR)) {
        (void)fprintf(out, "Exit status of doctor: %s\n", options_doctor_statuses);
    }
    if (options_set_has(commands, OPTIONS_RUN_JOB)) {
        (void)fprintf(out, "Exit status of run: %s\n", options_run_statuses);
    }
    if (options_set_has(commands, OPTIONS_HEALTH)) {
        (void)fprintf(out, "Exit status of health --lock: %s\n", options_lock_statuses);
    }
}

void options_help(FILE *out, const struct options_set *commands)
{
    if (options_set_is_all(commands)) {
        (void)fputs(
            "Usage: callsign COMMAND [ARGUMENT]... [OPTION]...\n"
            "Client for callsign, the fault-tolerant registry of process names.\n"
            "'callsign help COMMAND' shows the arguments, options and examples of a command.\n",
            out);
        print_commands(out);
        print_options(out, commands);
    } else {
        print_usage(out, commands);
        print_notes(out, commands);
        print_options(out, commands);
        print_examples(out, commands);
        (void)fputs("\n'callsign help' has the options of every command, such as --endpoint.\n",
                    out);
    }
    print_statuses(out, commands);
}
