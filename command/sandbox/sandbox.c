/*
 * The command line of `callsign sandbox`. It has its own option table, because users may abbreviate
 * the options of the other commands, and new options would make such abbreviations ambiguous.
 */
#include "command/sandbox/sandbox.h"

#include <getopt.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "base/timespan.h"
#include "client/c/text.h"
#include "command/options/options.h"
#include "command/sandbox/sandbox_state.h"

enum { REPLICAS_DEFAULT = 3, TIMEOUT_MAX_MS = 99999000, SEEDS = 1000000 };

const struct option sandbox_flags[] = {
    {"daemon", required_argument, NULL, 'b'},
    {"detach", no_argument, NULL, 'D'},
    {"dir", required_argument, NULL, 'd'},
    {"faults", required_argument, NULL, 'f'},
    {"help", no_argument, NULL, 'h'},
    {"json", no_argument, NULL, 'j'},
    {"one-way", no_argument, NULL, 'o'},
    {"replicas", required_argument, NULL, 'r'},
    {"secure", no_argument, NULL, 'S'},
    {"seed", required_argument, NULL, 's'},
    {"timeout", required_argument, NULL, 't'},
    {"until-eof", no_argument, NULL, 'u'},
    {NULL, 0, NULL, 0},
};

/* The options that each kind of command takes. */
#define OF_START "bDdjrStu"
#define OF_RUN   "bdfrSst"
#define OF_CUT   "do"
#define OF_OTHER "dt"

bool sandbox_takes(const char *command, const struct option *flag)
{
    const char *taken = OF_OTHER;

    if (strcmp(command, "start") == 0) {
        taken = OF_START;
    } else if (strcmp(command, "run") == 0) {
        taken = OF_RUN;
    } else if (strcmp(command, "cut") == 0) {
        taken = OF_CUT;
    }
    return flag->val == 'h' || strchr(taken, flag->val) != NULL;
}

void sandbox_help(FILE *out)
{
    (void)fputs("Usage: callsign sandbox start [OPTION]... [-- DAEMON-OPTION...]\n"
                "       callsign sandbox run [OPTION]... -- COMMAND...\n"
                "       callsign sandbox drill [OPTION]... -- COMMAND...\n"
                "       callsign sandbox FAULT [ARGUMENT]... [--dir DIR]\n\n"
                "A cluster of real replicas on free loopback ports, for tests.\n"
                "start prints the variables for its clients, and runs until a signal or stop.\n"
                "run runs COMMAND with these variables, prints a timeline, and exits with the\n"
                "status of COMMAND, or with 125 if the sandbox fails.\n"
                "drill tells you whether COMMAND survives failovers: see sandbox drill --help.\n\n"
                "  --replicas N       1 to 15 (3)\n"
                "  --secure           with TLS and tokens\n"
                "  --dir DIR          keep data and logs there (default: temporary)\n"
                "  --daemon PATH      callsignd (default: of this installation, or on PATH)\n"
                "  --timeout TIME     for each wait of the sandbox (30)\n"
                "  --json             start: print one line of JSON instead\n"
                "  --detach           start: return when it is ready, and leave it running\n"
                "  --until-eof        start: also end when standard input is closed\n"
                "  --faults LIST      run: faults with commas between them, or one of these sets:\n"
                "                     all: short faults, which the clients mostly hide\n"
                "                     harsh: also outage, disconnect, deaf and blind, for 7 to\n"
                "                     13 s, and expire-long for leases above 15 s\n"
                "  --seed N           run: repeat the faults of this seed (default: "
                "random)\n" OPTIONS_TIME_HELP "\n"
                "These return when they have taken effect. REPLICA is an id, leader or follower;\n"
                "its id is printed. The default of --dir is CALLSIGN_SANDBOX.\n\n",
                out);
    for (const struct sandbox_command *c = sandbox_commands; c->name != NULL; c++) {
        (void)fprintf(out, "  %s %-*s %s\n", c->name, 24 - (int)strlen(c->name), c->arguments,
                      c->help);
    }
}

int sandbox_refuse(const char *command, const char *format, ...)
{
    va_list args;

    (void)fputs("callsign: ", stderr);
    va_start(args, format);
    (void)vfprintf(stderr, format, args);
    va_end(args);
    (void)fprintf(stderr, "\nTry 'callsign %s --help'.\n", command);
    return SANDBOX_USAGE;
}

static bool read_within(const char *word, uint64_t max, uint64_t *ret)
{
    return decimal_parse(word, strlen(word), ret) && *ret >= 1 && *ret <= max;
}

/* Returns false if the value is wrong. */
static bool set_option(struct sandbox_options *o, int letter, const char *value)
{
    switch (letter) {
    case 'D':
        o->detach = true;
        break;
    case 'j':
        o->json = true;
        break;
    case 'o':
        o->one_way = true;
        break;
    case 'S':
        o->secure = true;
        break;
    case 'u':
        o->until_eof = true;
        break;
    case 'b':
        o->daemon = value;
        break;
    case 'd':
        o->dir = value;
        break;
    case 'f':
        if (o->faults != NULL) {
            (void)fputs("callsign: warning: only the last --faults is used\n", stderr);
        }
        o->faults = value;
        break;
    case 'r':
        return read_within(value, SANDBOX_REPLICAS_MAX, &o->replicas);
    case 't':
        return timespan_parse_ms(value, TIMESPAN_SECOND, &o->timeout_ms) && o->timeout_ms > 0 &&
               o->timeout_ms <= TIMEOUT_MAX_MS;
    case 's':
        o->has_seed = true;
        return decimal_parse(value, strlen(value), &o->seed);
    default:
        break;
    }
    return value == NULL || value[0] != '\0';
}

/* Sends a command to a running sandbox. */
static int send_command(const struct sandbox_options *o, const char *given, int count, char **words)
{
    const struct sandbox_command *c = sandbox_find_command(words[0]);
    const char *dir = o->dir;
    struct text_buf line;
    int status;

    if (c == NULL) {
        return sandbox_refuse("sandbox", "'%.100s' is not a command of the sandbox", words[0]);
    }
    if (count - 1 < c->count_min || count - 1 + o->one_way > c->count_max || o->rest[0] != NULL) {
        return sandbox_refuse("sandbox", "sandbox %s takes %s", c->name,
                              c->count_max > 0 ? c->arguments : "no arguments");
    }
    if (dir == NULL) {
        dir = getenv("CALLSIGN_SANDBOX");
    }
    if (dir == NULL || dir[0] == '\0') {
        return sandbox_refuse("sandbox",
                              "--dir or CALLSIGN_SANDBOX must name the directory of a sandbox");
    }
    if (strchr(given, 't') != NULL && !sandbox_is_local(dir)) {
        return sandbox_refuse("sandbox", "a sandbox keeps the --timeout that it was started with");
    }
    text_init(&line, SANDBOX_TEXT_MAX);
    for (int i = 0; i < count; i++) {
        if (i > 0) {
            text_put_string(&line, " ");
        }
        text_put_string(&line, words[i]);
    }
    if (o->one_way) {
        text_put_string(&line, " --one-way");
    }
    if (sandbox_is_local(dir)) {
        status = sandbox_local_request(dir, o->timeout_ms, text_string(&line));
    } else {
        status = sandbox_request(dir, text_string(&line));
    }
    text_fini(&line);
    return status;
}

/* In the container image, the replicas would report no host, although they share that of the
 * programs that they serve. */
static void forget_empty_host(void)
{
    const char *host = getenv("CALLSIGN_HOLDER_HOST");

    if (host != NULL && host[0] == '\0') {
        (void)unsetenv("CALLSIGN_HOLDER_HOST");
    }
}

/* Checks the options, and runs the command. `given` has the letter of each option that was
 * given. */
static int dispatch(struct sandbox_options *o, const char *given, int count, char **words)
{
    const bool starts = strcmp(words[0], "start") == 0;

    if (strcmp(words[0], "drill") == 0) {
        return sandbox_refuse("sandbox drill", "the options must come after the word 'drill'");
    }
    o->runs = strcmp(words[0], "run") == 0;
    for (const struct option *l = sandbox_flags; l->name != NULL; l++) {
        if (strchr(given, l->val) != NULL && !sandbox_takes(words[0], l)) {
            return sandbox_refuse("sandbox", "sandbox %.100s does not take --%s", words[0],
                                  l->name);
        }
    }
    if (!starts && !o->runs) {
        return send_command(o, given, count, words);
    }
    if (count > 1 || (o->runs && o->rest[0] == NULL)) {
        return sandbox_refuse("sandbox", "sandbox %s takes %s after --", words[0],
                              o->runs ? "its command" : "options for the daemon");
    }
    if (o->detach && o->until_eof) {
        return sandbox_refuse("sandbox", "--detach and --until-eof exclude each other");
    }
    if (o->has_seed && o->faults == NULL) {
        (void)fputs("callsign: warning: --seed has no effect without --faults\n", stderr);
    }
    if (!o->has_seed) {
        o->seed = clock_now_ms() % SEEDS;
    }
    forget_empty_host();
    return sandbox_supervise(o);
}

int sandbox_main(int argc, char **argv)
{
    struct sandbox_options o = {.replicas = REPLICAS_DEFAULT,
                                .timeout_ms = SANDBOX_TIMEOUT_DEFAULT_MS};
    char given[sizeof(sandbox_flags) / sizeof(sandbox_flags[0])] = "";
    char **words = argv + 1;
    int own = 0, count = 0, letter, index = 0;

    while (own < argc && strcmp(argv[own], "--") != 0) {
        own++;
    }
    o.rest = argv + MIN(own + 1, argc);
    opterr = 0;
    /* With "-", getopt_long() returns 1 for other words, whatever POSIXLY_CORRECT says. */
    while ((letter = getopt_long(own, argv, "-:h", sandbox_flags, &index)) != -1) {
        if (letter == 1) {
            words[count++] = optarg;
            continue;
        }
        if (letter == 'h') {
            sandbox_help(stdout);
            return SANDBOX_DONE;
        }
        if (letter == '?') {
            return sandbox_refuse("sandbox", "'%.100s' is not an option", argv[optind - 1]);
        }
        if (letter == ':') {
            return sandbox_refuse("sandbox", "'%.100s' needs a value", argv[optind - 1]);
        }
        if (!set_option(&o, letter, optarg)) {
            return sandbox_refuse("sandbox", "--%s cannot be '%.100s'", sandbox_flags[index].name,
                                  optarg);
        }
        if (strchr(given, letter) == NULL) {
            given[strlen(given)] = (char)letter;
        }
    }
    if (count == 0) {
        return sandbox_refuse("sandbox", "sandbox needs a command: start, run, drill, or a fault");
    }
    return dispatch(&o, given, count, words);
}
