#include "tools/manual.h"

#include <stdbool.h>
#include <string.h>

#include "command/options/options.h"

/* --- The page -------------------------------------------------------------------- */

/* Writes text for roff. Escapes hyphens, backslashes, and control characters at the start of a
 * line. */
static void put_roff(FILE *out, const char *text)
{
    for (const char *c = text; *c != '\0'; c++) {
        if (*c == '-') {
            (void)fputs("\\-", out);
        } else if (*c == '\\') {
            (void)fputs("\\e", out);
        } else if ((*c == '\'' || *c == '.') && (c == text || c[-1] == '\n')) {
            (void)fprintf(out, "\\&%c", *c);
        } else if (*c == '\n') {
            (void)fputc(' ', out);
        } else {
            (void)fputc(*c, out);
        }
    }
}

static void put_command(FILE *out, const struct options_command_spec *spec)
{
    (void)fputs(".TP\n.B ", out);
    put_roff(out, spec->name);
    if (spec->sub != NULL) {
        (void)fputc(' ', out);
        put_roff(out, spec->sub);
    }
    if (spec->arguments[0] != '\0') {
        (void)fputs(" \\fI", out);
        put_roff(out, spec->arguments);
        (void)fputs("\\fR", out);
    }
    (void)fputc('\n', out);
    put_roff(out, spec->help);
    (void)fputs(".\n", out);
}

static void put_option(FILE *out, const struct options_spec *spec)
{
    const char *comma = "";

    (void)fputs(".TP\n.B \\-\\-", out);
    put_roff(out, spec->name);
    if (spec->argument != NULL) {
        (void)fputs(" \\fI", out);
        put_roff(out, spec->argument);
        (void)fputs("\\fR", out);
    }
    (void)fputc('\n', out);
    put_roff(out, spec->help);
    (void)fputs(".", out);
    if (options_set_is_all(&spec->commands)) {
        (void)fputc('\n', out);
        return;
    }
    (void)fputs(" With ", out);
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (options_set_has(&spec->commands, i)) {
            (void)fprintf(out, "%s\\fB%s", comma, options_commands[i].name);
            if (options_commands[i].sub != NULL) {
                (void)fprintf(out, " %s", options_commands[i].sub);
            }
            (void)fputs("\\fR", out);
            comma = ", ";
        }
    }
    (void)fputs(".\n", out);
}

static const char head[] =
    ".\\\" Written by tools/manual.c; tests/unit/tools/test_manual compares.\n"
    ".TH CALLSIGN 1 \"\" \"callsign\" \"User commands\"\n"
    ".SH NAME\n"
    "callsign \\- client for callsign, a fault\\-tolerant registry of names\n"
    ".SH SYNOPSIS\n"
    ".B callsign\n"
    ".IR COMMAND \" [\" ARGUMENT ]...\\&\n"
    ".RI [ OPTION ]...\n"
    ".SH DESCRIPTION\n"
    ".B callsign\n"
    "registers, finds and watches names, and manages the cluster that stores them. Every replica\n"
    "can answer; if one endpoint fails, the next is tried. A write without a response is sent "
    "again\n"
    "with the same key, so that it is applied at most once.\n"
    ".PP\n"
    "On a terminal, results are tables with headings. Otherwise they have the same columns,\n"
    "separated by tabs: node, process, revision, environment, name. Control characters in names\n"
    "are shown as \\exNN. With\n"
    ".B \\-\\-json\n"
    "the output is JSON; lists and streams have one object on each line. With\n"
    ".B \\-\\-headers\n"
    "there are headings in other output, too.\n"
    ".SH COMMANDS\n";

static const char batches[] =
    ".SH BATCHES\n"
    "Each line that\n.B batch\nreads is a\n"
    ".BR put \", \" get \" or \" remove ,\n"
    "or a\n.BR \"value set\" \", \" \"value get\" \" or \" \"value remove\" ,\n"
    "in the form of the command line, with the options for the environment and the conditions.\n"
    ".B \\-\\-if\\-revision\nand\n.B \\-\\-if\\-owner\n"
    "are also allowed with\n.BR get .\nQuotes and backslashes work as in a POSIX shell,\n"
    "also across lines, but nothing is expanded, and CR LF is read as LF.\n"
    "A comment begins with #. All operations, up to 128, are\n"
    "applied at one revision, or none. Results are printed in the same order and form as those of\n"
    ".BR get .\nA name that is not registered has \\- for its owner. This is not a failure, unless "
    "a\n"
    "condition was given.\n"
    ".PP\nFor longer files there is\n.BR \\-\\-chunk :\n"
    "all lines are checked first, and then applied in groups of up to 128 operations,\n"
    "64 KiB of values, and 128 KiB with all keys and names. If a group fails, those\n"
    "before it stay applied, and the message names the lines that are not; the exit status is 5\n"
    "where it would otherwise say that nothing was changed.\n";

static const char running[] =
    ".SH RUNNING A COMMAND\n"
    "\\fBrun\\fR waits for the lock on the name, in the order of arrival, and runs the command.\n"
    "It releases the lock when the command and its descendants have exited. The command finds\n"
    "the name in \\fBCALLSIGN_LOCK\\fR, the environment of the lock in\n"
    "\\fBCALLSIGN_LOCK_ENV\\fR, and a fencing token in \\fBCALLSIGN_REVISION\\fR.\n"
    "Without \\fB\\-\\-json\\fR, only the command writes to standard output.\n"
    ".PP\n"
    "Signals are passed on to the command, and SIGTERM also to its descendants. While\n"
    "\\fBrun\\fR waits for the lock, SIGTERM, SIGINT and SIGQUIT end the wait.\n"
    ".PP\n"
    "If the name is moved, paused, removed or replaced, the processes get SIGTERM, and SIGKILL\n"
    "after \\fB\\-\\-stop\\-timeout\\fR. If the lease cannot be renewed, they get SIGTERM when\n"
    "a third of \\fB\\-\\-ttl\\fR is left, and SIGKILL when a tenth is. If the lease has ended,\n"
    "or \\fBrun\\fR is killed, they get SIGKILL immediately.\n"
    ".PP\n"
    "When a job has exited, \\fBrun\\fR waits for the processes that it has left: 5 s for\n"
    "daemons, and a minute or a longer \\fB\\-\\-stop\\-timeout\\fR for others. Then it leaves\n"
    "them running. It stops them if the command is no job, or if \\fBrun\\fR is the command of a\n"
    "container or a systemd unit.\n"
    ".PP\n"
    "Write \\-\\- between the name and the program, so that the program gets its own options.\n"
    ".SH JOBS\n"
    "In the command of \\fBrun\\fR, this program and the clients for Go, Python, Node.js and\n"
    "Java use the cluster and the credentials of the lock, unless they are given others.\n"
    ".PP\n"
    "There, \\fBcallsign value set\\fR stores state for the next holder. On an endpoint of the\n"
    "lock, values are in the environment of the lock by default, and their changes are refused\n"
    "once the lock is lost, unless they have \\fB\\-\\-unguarded\\fR. For names, and for values\n"
    "on other endpoints, the default environment is 1.\n";

static const char other_topics[] =
    ".SH VALUES IN BULK\n"
    ".B value export\nsaves the values with a prefix, which may be empty, at one revision.\n"
    ".B value import\nchecks that the file is complete, and sets them in groups, as\n"
    ".B batch \\-\\-chunk\ndoes. Other values stay. Values from another environment need\n"
    ".BR \\-\\-env .\n.B value remove \\-\\-prefix\n"
    "works in groups too, and refuses an empty prefix. Each prints the number of values.\n"
    ".SH RESUMING A WATCH\n"
    "Each line of\n.B watch \\-\\-json\nhas a member\n.BR position .\n"
    "Save it when you have handled the line, and give it to\n.B \\-\\-after\n"
    "after a restart. The watch may then repeat lines, but skips none. If the cluster no longer\n"
    "has the changes since then, or the line came before\n.BR synced ,\n"
    "the watch begins with\n.B reset\nand all current names.\n"
    "Do not resume from\n.BR revision :\n"
    "several lines can have the same one, and the watch would skip the rest of them.\n"
    ".SH GROUPS\n"
    "The members of a group are the names that begin with \\fIGROUP\\fR/.\n"
    ".B group join\nregisters \\fIGROUP\\fR/\\fINODE_ID\\fR/\\fIPROCESS_ID\\fR; a name of your own "
    "choice,\nregistered with\n.BR put ,\nis a member too.\n"
    ".SH SANDBOX\n"
    ".B callsign sandbox\nruns a temporary cluster on loopback, and causes faults in it. It has "
    "its own\noptions: see\n.BR \"callsign sandbox \\-\\-help\" .\n"
    ".B callsign sandbox drill \\-\\-strict \\-\\- COMMAND\n"
    "tests whether a program survives failovers. Without\n.BR \\-\\-strict ,\n"
    "it can pass although its output cannot show whether two instances work at the same time.\n"
    ".SH CONFIGURATION FILE\n"
    "How to reach a cluster can be in\n.I ~/.config/callsign/config\n(or\n"
    ".IR $XDG_CONFIG_HOME/callsign/config ),\nwith a section for each:\n"
    ".PP\n.nf\n.RS\n"
    "[default]\n"
    "endpoint = https://10.0.0.1:8101, https://10.0.0.2:8101\n"
    "token\\-file = admin.token\n"
    "ca = ca.crt      # files are relative to the directory of this one\n"
    "\n[test]\n"
    "endpoint = http://127.0.0.1:8101\n"
    ".RE\n.fi\n.PP\n"
    "The settings are\n"
    ".BR endpoint \", \" token\\-file \", \" ca \", \" cert \", \" key \", \" insecure\\-token ,\n"
    ".BR timeout \" and \" color ,\nas the options with these names, which have precedence.\n"
    "A file name may begin with ~/, and an empty one means none. A value may have quotes, and\n"
    "a comment behind it. The clients for Go and Python read the same file; they ignore\n"
    ".BR color ,\nand Python also\n.BR timeout .\n.PP\n"
    ".B \\-\\-profile\nor\n.B CALLSIGN_PROFILE\nchooses a section; then the other variables "
    "below have\nno effect, but\n.B CALLSIGN_PROFILE\ntogether with\n.B CALLSIGN_ENDPOINTS\n"
    "is an error. Without a profile,\n.B [default]\n"
    "is used if neither\n.B \\-\\-endpoint\nnor one of the variables is given.\n"
    ".SH ENVIRONMENT\n"
    "A variable that nearly matches one of these causes a warning. If it resembles\n"
    "\\fBCALLSIGN_ENDPOINTS\\fR or \\fBCALLSIGN_PROFILE\\fR, and may mean another cluster than\n"
    "the default one, a destructive command such as \\fBenv remove\\fR exits with 2. Correct\n"
    "the variable, or select the cluster with an option.\n"
    ".TP\n.B CALLSIGN_PROFILE\nDefault of \\fB\\-\\-profile\\fR.\n"
    ".TP\n.B CALLSIGN_ENDPOINTS\nDefault of \\fB\\-\\-endpoint\\fR; separated by commas.\n"
    ".TP\n.B CALLSIGN_TOKEN_FILE\nDefault of \\fB\\-\\-token\\-file\\fR.\n"
    ".TP\n.BR CALLSIGN_CA \", \" CALLSIGN_CERT \", \" CALLSIGN_KEY\n"
    "Defaults of \\fB\\-\\-ca\\fR, \\fB\\-\\-cert\\fR and \\fB\\-\\-key\\fR.\n"
    ".TP\n.B CALLSIGN_INSECURE_TOKEN\nyes: same as \\fB\\-\\-insecure\\-token\\fR.\n"
    ".TP\n.B CALLSIGN_FIXED_ENDPOINTS\n1: same as \\fB\\-\\-fixed\\-endpoints\\fR, also with a "
    "profile.\n"
    ".TP\n.B CALLSIGN_ENV\n"
    "Does not choose the environment. If it has the number of another one, a command without\n"
    "\\fB\\-\\-env\\fR exits with 2. In a job, it only warns if the lock is in that environment,\n"
    "or if a command other than \\fBrun\\fR uses the environment of the lock.\n"
    ".TP\n.BR CALLSIGN_LOCK_* \", \" CALLSIGN_OUTER_*\n"
    "Set by \\fBrun\\fR: its settings, as in \\fBCALLSIGN_LOCK_ENDPOINTS\\fR, and copies of the\n"
    "variables above, which show whether the job has changed them.\n"
    ".TP\n.B CALLSIGN_HOLDER_HOST\n"
    "The host that \\fBrun\\fR reports instead of the system's host name, as in a container.\n"
    "It is ignored unless it has 1 to 128 printable ASCII characters without spaces.\n"
    ".TP\n.B CALLSIGN_SANDBOX\nThe directory of the sandbox in which a fault is caused.\n"
    ".TP\n.B NO_COLOR\nIf it is set, the output has no colours.\n";

static const char members[] =
    ".SH MEMBERS\n"
    "A command that is given a member's own address learns the other members, and uses them if\n"
    "its endpoints fail. Behind a balancer or proxy, it keeps to its endpoints. So do\n"
    ".BR status \", \" health \", \" doctor \" and \" kubernetes ,\n"
    "and single requests with \\fB\\-\\-endpoint\\fR or \\fBCALLSIGN_ENDPOINTS\\fR.\n"
    ".BR run \", \" watch \", \" \"group watch\" \", \" \"node keep\" \" and \" gateway\n"
    "learn with those too. Commands in a job use the members that their \\fBrun\\fR knows.\n"
    ".B \\-\\-fixed\\-endpoints\nswitches the learning off, for \\fBrun\\fR also in its job.\n"
    ".PP\n"
    "A running command moves to another cluster if its host names lead there, or if its own is\n"
    "gone and the other has its addresses. A job is stopped then.\n"
    ".PP\n"
    "The members are remembered for each list of endpoints, in\n.I callsign/members\n"
    "below the first of\n.IR $CACHE_DIRECTORY \", \" $XDG_CACHE_HOME \" and \" ~/.cache .\n"
    "A new command uses them if all its endpoints are down, and their names resolve as before.\n"
    "The cache may be deleted at any time. It is ignored if another user can change it.\n"
    ".PP\n"
    "If \\fBrun\\fR or \\fBgateway\\fR warns that none of its endpoints is a member, change\n"
    "them.\n";

static void put_statuses(FILE *out)
{
    (void)fputs(".SH EXIT STATUS\n", out);
    for (unsigned i = 0; i < options_statuses_count; i++) {
        (void)fprintf(out, ".TP\n.B %d\n", options_statuses[i].status);
        put_roff(out, options_statuses[i].help);
        (void)fputc('\n', out);
    }
    (void)fputs(".PP\nExit status of\n.BR doctor :\n", out);
    put_roff(out, options_doctor_statuses);
    (void)fputs("\n.PP\nExit status of\n.BR run :\n", out);
    put_roff(out, options_run_statuses);
    (void)fputs("\n.PP\nExit status of\n.BR \"health \\-\\-lock\" :\n", out);
    put_roff(out, options_lock_statuses);
    (void)fputc('\n', out);
}

static const char examples[] =
    ".SH EXAMPLES\n"
    "Register a process under a free name, and look it up:\n"
    ".PP\n.nf\n.RS\n"
    "callsign put leader\\-of\\-shard\\-7 3 42 \\-\\-if\\-absent\n"
    "callsign get leader\\-of\\-shard\\-7\n"
    ".RE\n.fi\n.PP\n"
    "Remove one process and register another, both or neither:\n"
    ".PP\n.nf\n.RS\n"
    "printf '%s\\en' 'remove worker/7 \\-\\-if\\-owner 3:42' 'put worker/8 3 43' | callsign batch\n"
    ".RE\n.fi\n.PP\n"
    "Find the problems of a cluster, and how to fix them:\n"
    ".PP\n.nf\n.RS\n"
    "callsign doctor \\-\\-endpoint http://10.0.0.1:8101\n"
    ".RE\n.fi\n.PP\n"
    "Watch all names that begin with worker/, for a program:\n"
    ".PP\n.nf\n.RS\n"
    "callsign watch \\-\\-prefix worker/ \\-\\-json\n"
    ".RE\n.fi\n.PP\n"
    "Run a scheduler on one of several machines, on each of which this command is started:\n"
    ".PP\n.nf\n.RS\n"
    "callsign run scheduler \\-\\- /usr/bin/scheduler \\-\\-verbose\n"
    ".RE\n.fi\n.PP\n"
    "Run a job once a night, with this line in the crontab of each machine:\n"
    ".PP\n.nf\n.RS\n"
    "0 3 * * * callsign run report \\-\\-wait 1m \\-\\-ttl 3m \\-\\-hold 5m "
    "\\-\\-skip\\-status 0 \\-\\-max\\-time 2h \\-\\- report\n"
    ".RE\n.fi\n"
    ".SH SEE ALSO\n"
    ".BR callsignd (8),\n"
    ".BR libcallsign (3)\n";

void manual_page(FILE *out)
{
    (void)fputs(head, out);
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (options_tasks[i] != NULL) {
            (void)fprintf(out, ".SS %s\n", options_tasks[i]);
        }
        put_command(out, &options_commands[i]);
    }
    (void)fputs(".SH OPTIONS\nOptions may be anywhere. Write \\-\\- before an argument "
                "that begins with \\-.\n" OPTIONS_TIME_HELP,
                out);
    for (unsigned i = 0; i < options_specs_count; i++) {
        put_option(out, &options_specs[i]);
    }
    (void)fprintf(out, ".SH TOKENS\n.nf\n%s.fi\n", options_token_rights);
    (void)fputs(batches, out);
    (void)fputs(running, out);
    (void)fputs(other_topics, out);
    (void)fputs(members, out);
    put_statuses(out);
    (void)fputs(examples, out);
}

/* --- Completions ------------------------------------------------------------------ */

/* Writes the first words of all commands or, if `name` is given, the words that may follow it. */
static void put_words(FILE *out, const char *name)
{
    const char *last = "";

    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        const struct options_command_spec *spec = &options_commands[i];
        const char *word = name == NULL ? spec->name : spec->sub;

        if ((name == NULL || strcmp(spec->name, name) == 0) && word != NULL &&
            strcmp(word, last) != 0) {
            if (last[0] != '\0') {
                (void)fputc(' ', out);
            }
            (void)fputs(word, out);
            last = word;
        }
    }
}

/* Whether a command whose first word is `name` takes the option. If `name` is NULL, returns whether
 * every command takes it. */
static bool is_taken(const struct options_spec *spec, const char *name)
{
    bool taken = options_set_is_all(&spec->commands);

    for (int i = 0; name != NULL && i < OPTIONS_COMMANDS_N; i++) {
        taken = taken || (strcmp(options_commands[i].name, name) == 0 &&
                          options_set_has(&spec->commands, i));
    }
    return taken;
}

/* Writes the options that is_taken() finds. */
static void put_options(FILE *out, const char *name)
{
    const char *blank = "";

    for (unsigned o = 0; o < options_specs_count; o++) {
        if (is_taken(&options_specs[o], name)) {
            (void)fprintf(out, "%s--%s", blank, options_specs[o].name);
            blank = " ";
        }
    }
}

/* Writes the patterns of a "case" for the options that have a value. */
static void put_valued(FILE *out)
{
    const char *bar = "";

    for (unsigned o = 0; o < options_specs_count; o++) {
        if (options_specs[o].argument != NULL) {
            (void)fprintf(out, "%s--%s", bar, options_specs[o].name);
            bar = "|";
        }
    }
}

/* Returns the position of the file among the words of the command, or 0 if it takes no file. */
static int file_at(const char *name)
{
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        const struct options_command_spec *spec = &options_commands[i];

        if (strcmp(spec->name, name) == 0 && strstr(spec->arguments, "FILE") != NULL) {
            return spec->sub == NULL ? 2 : 3;
        }
    }
    return 0;
}

static bool is_first(int i)
{
    return i == 0 || strcmp(options_commands[i].name, options_commands[i - 1].name) != 0;
}

/* Returns the words that the option accepts, or NULL if its value is not from a fixed set. */
static const char *choices_of(const struct options_spec *spec)
{
    if (strcmp(spec->name, "consistency") == 0) {
        return "linearizable stale";
    }
    if (strcmp(spec->name, "color") == 0) {
        return "auto always never";
    }
    return NULL;
}

static bool is_file(const struct options_spec *spec)
{
    return spec->argument != NULL && strcmp(spec->argument, "FILE") == 0;
}

/* Writes the words and files that may follow the first word of the command `spec`. */
static void put_bash_command(FILE *out, const struct options_command_spec *spec)
{
    bool helps = strcmp(spec->name, "help") == 0;

    (void)fprintf(out, "        %s)\n            words='", spec->name);
    put_options(out, spec->name);
    (void)fputs("'\n", out);
    if (spec->sub != NULL || helps) {
        (void)fputs("            [ ${#args[@]} -ne 1 ] || words='", out);
        put_words(out, helps ? NULL : spec->name);
        (void)fputs("'\n", out);
    }
    if (file_at(spec->name) > 0) {
        (void)fprintf(out, "            [[ ${#args[@]} -lt %d || $word == -* ]] || files=yes\n",
                      file_at(spec->name) - 1);
    }
    (void)fputs("            ;;\n", out);
}

void manual_bash(FILE *out)
{
    (void)fputs("# Completion of callsign for bash. Written by tools/manual.c;\n"
                "# tests/unit/tools/test_manual compares.\n",
                out);
    manual_sandbox(out);
    (void)fputs(
        "_callsign() {\n"
        "    local word=${COMP_WORDS[COMP_CWORD]} option='' words='' files='' line at\n"
        "    local args=() # the command and its arguments\n"
        "    COMPREPLY=()\n"
        "    # COMP_WORDS has several words for --color=al or http://h:1. The last word of\n"
        "    # this line is the one to complete.\n"
        "    read -a line <<<\"${COMP_LINE:0:COMP_POINT}.\"\n"
        "    for ((at = 1; at < ${#line[@]} - 1; at++)); do\n"
        "        if [ -n \"$option\" ]; then\n"
        "            option=\n"
        "            continue\n"
        "        fi\n"
        "        case ${line[at]} in\n"
        "        ",
        out);
    put_valued(out);
    (void)fputs(") option=${line[at]} ;;\n"
                "        -*) ;;\n"
                "        *) args+=(\"${line[at]}\") ;;\n"
                "        esac\n"
                "    done\n"
                "    [[ ${line[at]} != --*=* ]] || option=${line[at]%%=*}\n"
                "    [ \"$word\" != = ] || word=\n"
                "    case $option in\n",
                out);
    for (unsigned o = 0; o < options_specs_count; o++) {
        const char *name = options_specs[o].name;
        const char *choices = choices_of(&options_specs[o]);

        if (is_file(&options_specs[o])) {
            (void)fprintf(out, "    --%s) files=yes ;;\n", name);
        } else if (choices != NULL) {
            (void)fprintf(out, "    --%s) words='%s' ;;\n", name, choices);
        }
    }
    (void)fputs("    '')\n        case ${args[0]-} in\n        '') words='", out);
    put_words(out, NULL);
    (void)fputc(' ', out);
    put_options(out, NULL);
    (void)fputs("' ;;\n", out);
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (is_first(i) && i != OPTIONS_SANDBOX) {
            put_bash_command(out, &options_commands[i]);
        }
    }
    (void)fputs("        esac\n        ;;\n    esac\n"
                "    if [ \"${line[1]}\" = sandbox ]; then\n"
                "        local offers='' files='' before=(\"${line[@]:2:at-2}\")\n"
                "        [[ ${line[at]} != --*=* ]] || before+=(\"$option\")\n"
                "        _callsign_sandbox \"${before[@]}\"\n"
                "        words=$offers\n"
                "    fi\n"
                "    if [ -n \"$files\" ]; then\n"
                "        compopt -o filenames\n"
                "        mapfile -t COMPREPLY < <(compgen -f -- \"$word\")\n"
                "    elif [ -n \"$words\" ]; then\n"
                "        mapfile -t COMPREPLY < <(compgen -W \"$words\" -- \"$word\")\n"
                "    fi\n"
                "}\n"
                "complete -F _callsign callsign\n",
                out);
}

/* Writes a description for zsh, with escapes. */
static void put_zsh(FILE *out, const char *text)
{
    for (; *text != '\0'; text++) {
        if (*text == '\'') {
            (void)fputs("'\\''", out);
        } else if (*text == '[' || *text == ']' || *text == ':') {
            (void)fprintf(out, "\\%c", *text);
        } else if (*text == '\n') {
            (void)fputc(' ', out);
        } else {
            (void)fputc(*text, out);
        }
    }
}

static void put_zsh_options(FILE *out, const char *name)
{
    for (unsigned o = 0; o < options_specs_count; o++) {
        const struct options_spec *spec = &options_specs[o];
        const char *choices = choices_of(spec);

        if (!is_taken(spec, name)) {
            continue;
        }
        (void)fprintf(out, " \\\n            '%s--%s[",
                      strcmp(spec->name, "endpoint") == 0 ? "*" : "", spec->name);
        put_zsh(out, spec->help);
        (void)fputs("]", out);
        if (spec->argument != NULL) {
            (void)fputs(":", out);
            put_zsh(out, spec->argument);
            (void)fputs(":", out);
            if (is_file(spec)) {
                (void)fputs("_files", out);
            } else if (choices != NULL) {
                (void)fprintf(out, "(%s)", choices);
            }
        }
        (void)fputs("'", out);
    }
    (void)fputs("\n", out);
}

static void put_zsh_command(FILE *out, const struct options_command_spec *spec)
{
    bool helps = strcmp(spec->name, "help") == 0;

    (void)fprintf(out, "    %s)\n", spec->name);
    if (spec == &options_commands[OPTIONS_SANDBOX]) {
        (void)fputs("        local offers='' files=''\n"
                    "        _callsign_sandbox \"${(@)words[3,CURRENT-1]}\"\n"
                    "        if [[ -n $files ]]; then _files; else compadd -- ${=offers}; fi\n"
                    "        ;;\n",
                    out);
        return;
    }
    if (spec->sub != NULL || helps) {
        (void)fputs("        if [[ -z $option ]] && (( $#args == 1 )); then\n"
                    "            compadd ",
                    out);
        put_words(out, helps ? NULL : spec->name);
        (void)fputs("\n            return\n        fi\n", out);
    }
    (void)fputs("        _arguments '*: :_default'", out);
    put_zsh_options(out, spec->name);
    (void)fputs("        ;;\n", out);
}

void manual_zsh(FILE *out)
{
    (void)fputs("#compdef callsign\n"
                "# Written by tools/manual.c; tests/unit/tools/test_manual compares.\n",
                out);
    manual_sandbox(out);
    (void)fputs("_callsign() {\n"
                "    local -a commands\n"
                "    commands=(\n",
                out);
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (is_first(i)) {
            (void)fprintf(out, "        '%s:", options_commands[i].name);
            if (options_commands[i].sub == NULL) {
                put_zsh(out, options_commands[i].help);
            } else {
                put_zsh(out, "one of ");
                put_words(out, options_commands[i].name);
            }
            (void)fputs("'\n", out);
        }
    }
    (void)fputs("    )\n"
                "    local -a args # the command and its arguments\n"
                "    local option at\n"
                "    for ((at = 2; at < CURRENT; at++)); do\n"
                "        if [[ -n $option ]]; then\n"
                "            option=\n"
                "            continue\n"
                "        fi\n"
                "        case $words[at] in\n"
                "        ",
                out);
    put_valued(out);
    (void)fputs(") option=$words[at] ;;\n"
                "        -*) ;;\n"
                "        *) args+=(\"$words[at]\") ;;\n"
                "        esac\n"
                "    done\n"
                "    [[ $words[CURRENT] != -* ]] || option=$words[CURRENT]\n"
                "    if [[ -z $option ]] && (( $#args == 0 )); then\n"
                "        _describe command commands\n"
                "        return\n"
                "    fi\n"
                "    case $args[1] in\n"
                "    '')\n"
                "        _arguments '*: :_default'",
                out);
    put_zsh_options(out, NULL);
    (void)fputs("        ;;\n", out);
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        if (is_first(i)) {
            put_zsh_command(out, &options_commands[i]);
        }
    }
    (void)fputs("    esac\n}\n_callsign \"$@\"\n", out);
}
