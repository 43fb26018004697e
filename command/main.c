/*
 * callsign - the command: names, watches, claims, nodes, members, backups.
 *
 * Results go to standard output, messages to standard error. With --json both are
 * JSON on standard output; lists and streams have one object on each line. The exit
 * status is the value of enum callsign_result; see --help.
 */
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/holder_host.h"
#include "base/redact.h"
#include "base/standard.h"
#include "base/utf8.h"
#include "client/c/call.h"
#include "client/c/token_file.h"
#include "client/c/trouble.h"
#include "client/callsign.h"
#include "command/ca_file.h"
#include "command/cli.h"
#include "command/drill/drill.h"
#include "command/member_sharing.h"
#include "command/options/options.h"
#include "command/print.h"
#include "command/run/job_variables.h"
#include "command/run/run_signals.h"
#include "command/sandbox/sandbox.h"
#include "command/settings.h"
#include "command/shell.h"
#include "consul/gateway.h"

static bool wants_colors(const struct options *o)
{
    const char *terminal = getenv("TERM");

    if (strcmp(o->color, "auto") != 0) {
        return strcmp(o->color, "always") == 0;
    }
    return isatty(STDOUT_FILENO) != 0 && getenv("NO_COLOR") == NULL &&
           (terminal == NULL || strcmp(terminal, "dumb") != 0);
}

/* A pipe, such as <(pass show token) in a shell, can be read only once. */
static bool is_regular(const char *path)
{
    struct stat status;

    return stat(path, &status) == 0 && S_ISREG(status.st_mode);
}

/* Reports a mistake in the command line or the settings. The text is printed with --json too,
 * because scripts may look for it on standard error. */
static void report_usage(const struct options *o, enum callsign_result result, const char *why)
{
    (void)fprintf(stderr, "callsign: %s\n", why);
    if (o->json) {
        struct callsign_answer answer = {.has_entry = false};

        (void)call_finish(&answer, result, "usage", "");
        /* The message quotes arguments, which may be cut off or not be UTF-8. */
        (void)utf8_copy_printable(why, strlen(why), answer.message, sizeof(answer.message) - 1);
        print_failure_json(stdout, &answer);
    }
}

/* Reports why a destructive command does not run. */
static void report_refusal(const struct options *o, const struct callsign_answer *answer)
{
    if (answer->result == CALLSIGN_INVALID) {
        report_usage(o, answer->result, answer->message);
    } else if (o->json) {
        print_failure_json(stdout, answer);
    } else {
        (void)fprintf(stderr, "callsign: %s\n", answer->message);
    }
}

/* Redacts the path in messages: it may be the token itself. */
static bool read_token(const struct options *o, char *ret_token)
{
    const char *why = token_file_read(o->token_file, ret_token);

    if (why != NULL) {
        char shown[PATH_MAX];

        (void)snprintf(shown, sizeof(shown), "%s: %s", o->token_file, why);
        redact_tokens(shown);
        report_usage(o, CALLSIGN_INVALID, shown);
    }
    return why == NULL;
}

/* The scheme of an endpoint overrides --ca, which may be a mistake. */
static void warn_of_http(const struct callsign_config *config)
{
    for (size_t i = 0; config->ca_file != NULL && i < config->endpoints_count; i++) {
        if (strncasecmp(config->endpoints[i], "http://", 7) == 0) {
            (void)fprintf(stderr,
                          "callsign: warning: an endpoint begins with http://, where --ca has no "
                          "effect; use https:// to encrypt\n");
            return;
        }
    }
}

static void warn_of_holder_host(void)
{
    const char *host = getenv("CALLSIGN_HOLDER_HOST");

    if (host != NULL && host[0] != '\0' && !holder_host_valid(host)) {
        (void)fprintf(stderr,
                      "callsign: warning: CALLSIGN_HOLDER_HOST is ignored: it must be 1 to %d "
                      "printable ASCII characters without spaces\n",
                      HOLDER_HOST_MAX);
    }
}

/* Skips troubles of the keeper: `node keep` prints its events, which have more detail. */
static void on_trouble(void *data, const struct callsign_trouble *trouble)
{
    if (trouble->source != CALLSIGN_TROUBLE_KEEPER) {
        trouble_print(data, trouble);
    }
}

static enum print_form choose_form(const struct options *o)
{
    if (o->json) {
        return PRINT_JSON;
    }
    if (isatty(STDOUT_FILENO) != 0) {
        return PRINT_TABLE;
    }
    return PRINT_PLAIN;
}

static enum callsign_result
run_with_handle(struct callsign *c, const struct callsign_config *config, const struct options *o)
{
    const enum print_form form = choose_form(o);
    static struct member_sharing members;
    struct callsign_answer refusal;
    enum callsign_result result;

    member_sharing_init(&members, c->transport, o);
    if (o->command == OPTIONS_RUN_JOB && !cli_lead_prepare(o)) {
        perror("callsign: the command cannot be started");
        member_sharing_fini(&members);
        return CALLSIGN_FAILED;
    }
    /* From here on, other threads read the environment, and setenv() could crash them. */
    member_sharing_start(&members);
    print_use_colors(form != PRINT_JSON && wants_colors(o));
    print_use_headers(o->headers);
    if (!settings_check_destruction(o, c, &refusal)) {
        report_refusal(o, &refusal);
        result = refusal.result;
    } else if (o->command == OPTIONS_GATEWAY) {
        result = gateway_run(c, o->env_id, &o->gateway);
    } else {
        result = cli_run(c, config, o, form);
    }
    member_sharing_fini(&members);
    return result;
}

static int run(const struct options *o)
{
    struct callsign_config config = {.size = sizeof(config),
                                     .endpoints = o->endpoints,
                                     .endpoints_count = o->endpoints_count,
                                     .timeout_ms = o->timeout_ms,
                                     .ca_file = o->ca_file,
                                     .cert_file = o->cert_file,
                                     .key_file = o->key_file,
                                     .insecure_token = o->insecure_token,
                                     .on_trouble = on_trouble,
                                     .fixed_endpoints = o->fixed_endpoints};
    static char why[CALLSIGN_MESSAGE_MAX];
    static char token[TOKEN_FILE_MAX];
    struct callsign *c = NULL;
    enum callsign_result result;

    if (o->command == OPTIONS_SNAPSHOT_INSPECT) {
        config.endpoints_count = 0; /* `snapshot inspect` needs no replica */
    }
    if (o->command == OPTIONS_GATEWAY) {
        config.timeout_ms = GATEWAY_TIMEOUT_MS;
        config.on_trouble = gateway_on_trouble;
    }
    if (o->ca_file != NULL) {
        ca_file_follow_replica(o->ca_file);
    }
    if (o->token_file != NULL) {
        if (!read_token(o, token)) {
            return CALLSIGN_INVALID;
        }
        config.token = token;
        if (is_regular(o->token_file)) {
            config.token_file = o->token_file;
        }
    }
    result = callsign_new(&config, why, &c);
    if (result != CALLSIGN_DONE) {
        report_usage(o, result, why);
        return (int)result;
    }
    c->env_setting = "--env";
    if (c->transport != NULL) {
        transport_set_ca_updater(c->transport, ca_file_follow_replica);
    }
    warn_of_http(&config);
    if (o->command == OPTIONS_RUN_JOB) {
        warn_of_holder_host();
    }
    if (o->key_file != NULL && o->cert_file == NULL) {
        (void)fputs("callsign: warning: the key is not used without --cert\n", stderr);
    }
    result = run_with_handle(c, &config, o);
    callsign_free(c);
    return (int)result;
}

/* Whether standard output is a pipe that no process reads any more, as with "| head -1". */
static bool has_no_reader(void)
{
    struct pollfd out = {.fd = STDOUT_FILENO, .events = POLLOUT};

    return poll(&out, 1, 0) == 1 && (out.revents & POLLERR) != 0;
}

/* Flushes standard output, and returns the exit status. Lost output is a failure, for example if
 * the disk is full. After a write to the cluster, the status must not say that nothing was
 * changed. */
static int flush(int status, bool has_written)
{
    if (fflush(stdout) == 0 && ferror(stdout) == 0) {
        return status;
    }
    if (status != CALLSIGN_DONE || has_no_reader()) {
        return status;
    }
    if (has_written) {
        perror("callsign: the change was made, but not printed: standard output");
        return CALLSIGN_UNKNOWN;
    }
    perror("callsign: standard output");
    return CALLSIGN_FAILED;
}

static void on_end(int number)
{
    _exit(SHELL_SIGNALED + number);
}

/* The kernel drops signals to process 1 of a container unless it has a handler, and makes it the
 * parent of all orphans. */
static void act_as_init(void)
{
    static const int ends[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM};
    const struct sigaction reaps = {.sa_handler = SIG_DFL, .sa_flags = SA_NOCLDWAIT};

    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++) {
        if (signal(ends[i], on_end) == SIG_IGN) {
            (void)signal(ends[i], SIG_IGN);
        }
    }
    (void)sigaction(SIGCHLD, &reaps, NULL);
}

/* deploy/archive/launcher renames LD_PRELOAD to hide it from the loader of this program. The other
 * name begins with LD_ too, so that programs such as sudo remove it from the environment. */
static void restore_preload(void)
{
    const char *preload = secure_getenv("LD_CALLSIGN_PRELOAD");

    if (preload != NULL && setenv("LD_PRELOAD", preload, 1) != 0) {
        perror("callsign: LD_PRELOAD cannot be passed on");
        exit(CALLSIGN_FAILED);
    }
    (void)unsetenv("LD_CALLSIGN_PRELOAD");
}

int main(int argc, char **argv)
{
    char why[OPTIONS_WHY_MAX] = "";
    struct options options;
    enum options_action action;
    int status = CALLSIGN_DONE;

    standard_occupy();
    restore_preload();
    if (getpid() == 1) {
        act_as_init();
    }
    /* libcurl writes to TLS sockets without MSG_NOSIGNAL. */
    (void)signal(SIGPIPE, SIG_IGN);
    settings_warn_of_misspellings(argv);
    if (argc > 1 && strcmp(argv[1], "sandbox") == 0) {
        if (argc > 2 && strcmp(argv[2], "drill") == 0) {
            return drill_main(argc - 2, argv + 2);
        }
        return sandbox_main(argc - 1, argv + 1);
    }
    action = options_parse(argc, argv, &options, why);
    if (action == OPTIONS_RUN && options.command == OPTIONS_RUN_JOB) {
        /* A reload may arrive while the settings are read. */
        run_signals_init(options.stop_signal);
    }
    if (action == OPTIONS_RUN && options.command == OPTIONS_GATEWAY) {
        gateway_defer_reloads();
    }
    if (action == OPTIONS_RUN && options.command == OPTIONS_SANDBOX) {
        (void)snprintf(why, sizeof(why),
                       "the options of sandbox must come after the word 'sandbox'");
        action = OPTIONS_USAGE;
    }
    if (action == OPTIONS_RUN && !settings_complete(&options, why)) {
        action = OPTIONS_USAGE;
    }
    if (action != OPTIONS_USAGE && options.warning[0] != '\0') {
        (void)fprintf(stderr, "callsign: warning: %s\n", options.warning);
    }
    switch (action) {
    case OPTIONS_RUN:
        if (options.command == OPTIONS_RUN_JOB &&
            !job_variables_export(&options, settings_path())) {
            perror("callsign: the settings cannot be passed to the command");
            return CALLSIGN_FAILED;
        }
        status = run(&options);
        break;
    case OPTIONS_HELP:
        if (options_set_is_only(&options.shown, OPTIONS_SANDBOX)) {
            sandbox_help(stdout);
        } else {
            options_help(stdout, &options.shown);
        }
        break;
    case OPTIONS_VERSION:
        (void)puts("callsign " PACKAGE_VERSION);
        break;
    case OPTIONS_USAGE:
        report_usage(&options, CALLSIGN_INVALID, why);
        (void)fputs("Try 'callsign help'.\n", stderr);
        status = CALLSIGN_INVALID;
        break;
    }
    return flush(status, action == OPTIONS_RUN && options_writes(options.command));
}
