/*
 * config.c - see config.h.
 *
 * First the texts from all sources are collected. Then each is checked and applied, from the
 * source with the lowest precedence to the highest. Finally the values are compared with each
 * other. So a wrong value is always reported, with the place where it was given.
 */
#include "daemon/config.h"

#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/plaintext.h"
#include "daemon/config_file.h"
#include "daemon/config_literal.h"
#include "daemon/config_value.h"

enum {
    WHY_BYTES = 384,
    SOURCE_NAME_BYTES = 256,
    HEARTBEATS_PER_ELECTION_MIN = 3,
    GETOPT_BASE = 0x1000, /* greater than any character */
};

/* The value of an option from one source. `text` is NULL if that source does not set it. */
struct given {
    const char *text;
    const char *literal; /* the file's text with its quotes and comment; NULL if it has none */
    char *joined;        /* owned; the joined text of an option that was given several times */
    unsigned line;       /* the line number in the file, or 0 for other sources */
};

struct gather {
    struct given given[CONFIG_SOURCES_N][CONFIG_OPTIONS_N];
    const char *path; /* the path of the configuration file, or NULL */
    char *file;       /* owned; the content of that file, split into names and values */
    char *values;     /* owned; a copy of `file`, in which the values are unquoted */
    struct config config;
    char *errmsg;
    size_t errmsg_len;
};

/* --- Errors -------------------------------------------------------------- */

__attribute__((format(printf, 2, 3))) static bool fail(struct gather *g, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(g->errmsg, g->errmsg_len, format, args);
    va_end(args);
    return false;
}

/* Where the option was given: "--id", "CALLSIGN_ID", "FILE:3: id". */
static const char *name_source(const struct gather *g, enum config_source source,
                               enum config_option option, char name[SOURCE_NAME_BYTES])
{
    const struct config_spec *spec = &config_specs[option];

    switch (source) {
    case CONFIG_FLAG:
        (void)snprintf(name, SOURCE_NAME_BYTES, "--%s", spec->name);
        break;
    case CONFIG_ENVIRONMENT:
        (void)snprintf(name, SOURCE_NAME_BYTES, "%s", spec->env);
        break;
    case CONFIG_FILE:
        (void)snprintf(name, SOURCE_NAME_BYTES, "%.200s:%u: %s", g->path,
                       g->given[CONFIG_FILE][option].line, spec->name);
        break;
    case CONFIG_DEFAULT:
    case CONFIG_SOURCES_N:
        (void)snprintf(name, SOURCE_NAME_BYTES, "the default of --%s", spec->name);
        break;
    }
    return name;
}

/* Reports that the text of `option` from `source` is wrong. */
static bool refuse(struct gather *g, enum config_source source, enum config_option option,
                   const char *why)
{
    char name[SOURCE_NAME_BYTES];
    char shown[CONFIG_SHOWN_BYTES];

    return fail(g, "%s %s: %s", name_source(g, source, option, name),
                config_value_show(g->given[source][option].text, shown), why);
}

/* Like refuse(), for the source with the highest precedence. */
__attribute__((format(printf, 3, 4))) static bool
refuse_winner(struct gather *g, enum config_option option, const char *format, ...)
{
    char why[WHY_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(why, sizeof why, format, args);
    va_end(args);
    return refuse(g, g->config.sources[option], option, why);
}

/* If an option is given several times, the last text counts, or all of them if it is a list. */
static void give(struct gather *g, enum config_source source, enum config_option option,
                 const char *text)
{
    struct given *given = &g->given[source][option];
    char *joined;
    size_t size;

    if (given->text == NULL || config_specs[option].type != CONFIG_TYPE_NAMES) {
        given->text = text;
        return;
    }
    size = strlen(given->text) + strlen(text) + 2;
    joined = mem_alloc(size);
    (void)snprintf(joined, size, "%s,%s", given->text, text);
    free(given->joined);
    given->text = given->joined = joined;
}

/* --- The command line ---------------------------------------------------- */

static void build_getopt(struct option table[CONFIG_OPTIONS_N + 1])
{
    memset(table, 0, (CONFIG_OPTIONS_N + 1) * sizeof table[0]);
    for (int i = 0; i < CONFIG_OPTIONS_N; i++) {
        const struct config_spec *spec = &config_specs[i];

        table[i].name = spec->name;
        table[i].val = GETOPT_BASE + i;
        if (spec->type == CONFIG_TYPE_BOOL) {
            table[i].has_arg = optional_argument;
        } else {
            table[i].has_arg = spec->arg[0] == '\0' ? no_argument : required_argument;
        }
    }
}

/* getopt_long() accepts unique abbreviations. Scripts that use them would break when an option is
 * added, so they are refused. */
static bool spelled_out(char *const *argv, const char *name)
{
    const char *argument = argv[optind - 1];

    if (optarg != NULL && optarg == argument) {
        argument = argv[optind - 2];
    }
    argument += strlen("--");
    return strcspn(argument, "=") == strlen(name);
}

/* Reports an argument that getopt_long() refused with `code` ':' or '?'. */
static bool refuse_flag(struct gather *g, int code, const char *argument)
{
    char shown[CONFIG_SHOWN_BYTES];

    if (code == ':') {
        return fail(g, "--%s needs a value: %s", config_specs[optopt - GETOPT_BASE].name,
                    config_specs[optopt - GETOPT_BASE].arg);
    }
    if (optopt >= GETOPT_BASE) {
        return fail(g, "--%s takes no value", config_specs[optopt - GETOPT_BASE].name);
    }
    return fail(g, "unknown option %s: --help lists them", config_value_show(argument, shown));
}

/* Collects the flags. Stops at --help and --version, and returns them in *ret_action. */
static bool gather_flags(struct gather *g, int argc, char *const *argv,
                         enum config_option *ret_action)
{
    struct option table[CONFIG_OPTIONS_N + 1];
    char shown[CONFIG_SHOWN_BYTES];

    build_getopt(table);
    opterr = 0;
    optind = 0; /* restarts the parser in glibc and musl */
    for (;;) {
        /* getopt_long() reads several letters from one argument before it advances optind. */
        int at = optind == 0 ? 1 : optind;
        int code = getopt_long(argc, argv, "+:hV", table, NULL);
        enum config_option option;

        if (code == -1) {
            break;
        }
        if (code == 'h' || code == 'V') {
            *ret_action = code == 'h' ? CONFIG_ACTION_HELP : CONFIG_ACTION_VERSION;
            return true;
        }
        if (code < GETOPT_BASE) {
            return refuse_flag(g, code, argv[at]);
        }
        option = (enum config_option)(code - GETOPT_BASE);
        if (!spelled_out(argv, config_specs[option].name)) {
            return fail(g, "unknown option %s: is --%s meant?", config_value_show(argv[at], shown),
                        config_specs[option].name);
        }
        give(g, CONFIG_FLAG, option, optarg == NULL ? "yes" : optarg);
        if (option == CONFIG_ACTION_HELP || option == CONFIG_ACTION_VERSION) {
            *ret_action = option;
            return true;
        }
    }
    if (optind < argc) {
        return fail(g, "unexpected argument %s: --help lists the options",
                    config_value_show(argv[optind], shown));
    }
    return true;
}

/* --- The environment ----------------------------------------------------- */

static const char *find_variable(char *const *envp, const char *name)
{
    size_t len = strlen(name);

    for (; *envp != NULL; envp++) {
        if (strncmp(*envp, name, len) == 0 && (*envp)[len] == '=') {
            return *envp + len + 1;
        }
    }
    return "";
}

static void gather_environment(struct gather *g, char *const *envp)
{
    for (int i = 0; i < CONFIG_OPTIONS_N; i++) {
        if (config_specs[i].env[0] != '\0') {
            const char *text = find_variable(envp, config_specs[i].env);

            g->given[CONFIG_ENVIRONMENT][i].text = text[0] == '\0' ? NULL : text;
        }
    }
}

/* --- The file ------------------------------------------------------------ */

static bool gather_pair(struct gather *g, unsigned line, const char *name, const char *literal)
{
    char shown[CONFIG_SHOWN_BYTES];
    char *value = g->values + (literal - g->file);
    enum config_option i = config_value_find(name);
    const char *why;

    if (i == CONFIG_VALUES_N) {
        return fail(g, "%s:%u: unknown name %s: %s", g->path, line, config_value_show(name, shown),
                    config_file_is_typeset(name) ? "it has a no-break space or a typographic quote"
                                                 : "--help lists the options");
    }
    if (g->given[CONFIG_FILE][i].text != NULL && config_specs[i].type != CONFIG_TYPE_NAMES) {
        return fail(g, "%s:%u: %s is in line %u already", g->path, line, name,
                    g->given[CONFIG_FILE][i].line);
    }
    value[strlen(literal)] = '\0';
    why = plaintext_unquote(value, config_specs[i].type == CONFIG_TYPE_MEMBERS ||
                                       config_specs[i].type == CONFIG_TYPE_NAMES);
    if (why != NULL) {
        return fail(g, "%s:%u: %s %s: %s", g->path, line, name, config_value_show(literal, shown),
                    why);
    }
    if (strchr("\"'", literal[0]) == NULL && config_file_is_typeset(value) &&
        !config_literal_exists(literal)) {
        return fail(g, "%s:%u: %s has a no-break space or a typographic quote: write a plain one",
                    g->path, line, name);
    }
    give(g, CONFIG_FILE, i, value);
    g->given[CONFIG_FILE][i].literal = strcmp(literal, value) == 0 ? NULL : literal;
    g->given[CONFIG_FILE][i].line = line;
    return true;
}

static bool gather_line(struct gather *g, unsigned line, char *text)
{
    char shown[CONFIG_SHOWN_BYTES];
    char *equals;

    text = plaintext_trim(text);
    if (text[0] == '\0' || text[0] == '#' || text[0] == ';') {
        return true;
    }
    if (text[0] == '[') {
        return fail(g, "%s:%u: unknown section %s: there are no sections", g->path, line,
                    config_value_show(text, shown));
    }
    equals = strchr(text, '=');
    if (equals == NULL) {
        return fail(g, "%s:%u: %s: must be NAME = VALUE", g->path, line,
                    config_value_show(text, shown));
    }
    *equals = '\0';
    return gather_pair(g, line, plaintext_trim(text), plaintext_trim(equals + 1));
}

static bool gather_file(struct gather *g)
{
    unsigned line = 1;
    char *end;

    if (g->path == NULL) {
        return true;
    }
    g->file = config_file_read(g->path, g->errmsg, g->errmsg_len);
    if (g->file == NULL) {
        return false;
    }
    g->values = mem_string(g->file);
    end = g->file + strlen(g->file);
    for (char *at = g->file, *next; at < end; at = next) {
        next = strchrnul(at, '\n') + 1;
        next[-1] = '\0';
        if (!gather_line(g, line++, at)) {
            return false;
        }
    }
    return true;
}

/* --- The values ---------------------------------------------------------- */

/* A path from the file keeps its quotes and comment if such a path exists (config_literal.h). */
static const char *choose_text(struct gather *g, enum config_source source,
                               enum config_option option)
{
    const struct given *given = &g->given[source][option];
    bool literal = given->literal != NULL && config_specs[option].type == CONFIG_TYPE_PATH &&
                   config_literal_exists(given->literal);

    g->config.literal[option] = literal;
    return literal ? given->literal : given->text;
}

static bool set_values(struct gather *g)
{
    char why[WHY_BYTES];

    for (int option = 0; option < CONFIG_VALUES_N; option++) {
        g->given[CONFIG_DEFAULT][option].text = config_specs[option].fallback;
        for (int source = 0; source < CONFIG_SOURCES_N; source++) {
            const char *text;

            if (g->given[source][option].text == NULL) {
                continue;
            }
            text = choose_text(g, (enum config_source)source, (enum config_option)option);
            if (!config_value_set(&g->config, (enum config_option)option, text, why, sizeof why)) {
                return refuse(g, (enum config_source)source, (enum config_option)option, why);
            }
            g->config.sources[option] = (enum config_source)source;
        }
    }
    return true;
}

/* Takes the cluster name literally if the data directory was created with it. The members must be
 * known. With --cluster-id this is skipped, because the id does not depend on the name. */
static void choose_cluster_name(struct gather *g)
{
    const struct given *given = &g->given[CONFIG_FILE][CONFIG_OPTION_cluster_name];
    struct config *c = &g->config;
    char why[WHY_BYTES];

    if (c->sources[CONFIG_OPTION_cluster_name] != CONFIG_FILE || given->literal == NULL ||
        c->cluster_id[0] != '\0') {
        return;
    }
    c->literal[CONFIG_OPTION_cluster_name] =
        config_value_set(c, CONFIG_OPTION_cluster_name, given->literal, why, sizeof why) &&
        config_literal_owns(c);
    if (!c->literal[CONFIG_OPTION_cluster_name]) {
        bool is_valid =
            config_value_set(c, CONFIG_OPTION_cluster_name, given->text, why, sizeof why);

        CHECK(is_valid);
    }
}

static bool check_times(struct gather *g)
{
    const struct config *c = &g->config;

    if (c->heartbeat_ms <= c->election_timeout_ms / HEARTBEATS_PER_ELECTION_MIN) {
        return true;
    }
    if (c->sources[CONFIG_OPTION_heartbeat_ms] >= c->sources[CONFIG_OPTION_election_timeout_ms]) {
        return refuse_winner(g, CONFIG_OPTION_heartbeat_ms,
                             "must be at most a third of the election timeout, which is %" PRIu32
                             " ms",
                             c->election_timeout_ms);
    }
    return refuse_winner(g, CONFIG_OPTION_election_timeout_ms,
                         "must be at least three times the heartbeat, which is %" PRIu32 " ms",
                         c->heartbeat_ms);
}

static bool check_join(struct gather *g)
{
    const struct config *c = &g->config;

    if (c->join.count == 0) {
        return true;
    }
    if (c->members.count != 0) {
        return refuse_winner(g, CONFIG_OPTION_join, "does not go with --initial-cluster");
    }
    if (c->cluster_id[0] == '\0') {
        return refuse_winner(g, CONFIG_OPTION_join, "needs --cluster-id (GET /api/cluster)");
    }
    if (config_find_member(&c->join, c->id) != NULL) {
        return refuse_winner(g, CONFIG_OPTION_join,
                             "must name other replicas only, but this one has --id %" PRIu64,
                             c->id);
    }
    return true;
}

static bool check_members(struct gather *g)
{
    const char *advertised = g->config.advertise_peer;
    struct config_members *m = &g->config.members;
    const struct config_member *self = config_find_member(m, g->config.id);

    if (m->count == 0) {
        m->at[0].id = g->config.id;
        m->at[0].address = mem_string(advertised[0] != '\0' ? advertised : g->config.peer);
        m->count = 1;
        return true;
    }
    for (unsigned i = 0; i < m->count; i++) {
        if (m->count > 1 && config_is_wildcard(m->at[i].address)) {
            return refuse_winner(
                g, CONFIG_OPTION_members,
                "%s is not an address at which the others can reach replica %" PRIu64,
                m->at[i].address, m->at[i].id);
        }
    }
    if (self == NULL) {
        return refuse_winner(g, CONFIG_OPTION_members,
                             "must name this replica too, whose --id is %" PRIu64, g->config.id);
    }
    if (advertised[0] != '\0' && strcmp(advertised, self->address) != 0) {
        return refuse_winner(g, CONFIG_OPTION_advertise_peer,
                             "must be %.200s, as in --initial-cluster", self->address);
    }
    if (advertised[0] == '\0' && !config_may_listen(g->config.peer, self->address)) {
        return refuse_winner(g, CONFIG_OPTION_peer,
                             "must be %.200s, the address of replica %" PRIu64
                             " in --initial-cluster, or listen on all interfaces (0.0.0.0:PORT)",
                             self->address, self->id);
    }
    return true;
}

/* An empty file, perhaps written to a full disk, must not bootstrap an empty registry. */
static bool check_file(struct gather *g)
{
    bool empty = g->path != NULL;

    for (int i = 0; i < CONFIG_VALUES_N; i++) {
        empty = empty && g->given[CONFIG_FILE][i].text == NULL;
    }
    if (empty && g->config.sources[CONFIG_OPTION_data_dir] == CONFIG_DEFAULT &&
        !config_literal_exists(g->config.data_dir)) {
        return fail(g, "%s: has no settings: write at least data-dir = PATH", g->path);
    }
    return true;
}

static bool check_listeners(struct gather *g)
{
    const struct config *c = &g->config;
    const bool checks = !c->insecure && !c->managed;

    if (c->managed && (c->peer_cert[0] != '\0' || c->peer_key[0] != '\0' || c->peer_ca[0] != '\0' ||
                       c->http_cert[0] != '\0' || c->http_key[0] != '\0')) {
        return refuse_winner(g, CONFIG_OPTION_managed,
                             "does not go with certificates, keys or a CA of your own");
    }
    if (c->peer_cert[0] != '\0' && c->peer_ca[0] == '\0') {
        return refuse_winner(g, CONFIG_OPTION_peer_cert,
                             "needs --peer-ca, with the CAs of the other replicas");
    }
    if (checks && !config_is_loopback(c->peer) && c->peer_cert[0] == '\0') {
        return refuse_winner(g, CONFIG_OPTION_peer,
                             "is not a loopback address, and anyone who reaches it can read and "
                             "change everything: needs --peer-cert and --peer-ca "
                             "(make-certificates makes them), unless --insecure is given");
    }
    if (checks && !config_is_loopback(c->http) &&
        (c->http_cert[0] == '\0' || c->token_file[0] == '\0')) {
        return refuse_winner(
            g, CONFIG_OPTION_http,
            "is not a loopback address, and anyone who reaches it can read and change everything: "
            "needs --http-cert and --tokens (make-certificates, callsignd token new), unless "
            "--insecure is given");
    }
    if (c->advertise_http[0] != '\0' && strcmp(c->advertise_peer, c->advertise_http) == 0) {
        return refuse_winner(g, CONFIG_OPTION_advertise_http, "must differ from --advertise-peer");
    }
    if (strcmp(g->config.peer, g->config.http) == 0) {
        return refuse_winner(g, CONFIG_OPTION_http,
                             "must differ from --peer, which already uses this address");
    }
    return true;
}

static bool is_consistent(struct gather *g)
{
    return check_file(g) && check_times(g) && check_join(g) && check_members(g) &&
           check_listeners(g);
}

/* --- Parsing ------------------------------------------------------------- */

static enum config_action run_action(struct gather *g, enum config_option action)
{
    if (action == CONFIG_ACTION_HELP) {
        config_help(stdout);
    } else if (action == CONFIG_ACTION_VERSION) {
        (void)printf("callsignd %s\n", PACKAGE_VERSION);
    } else {
        config_print(&g->config, stdout);
    }
    if (fflush(stdout) != 0 || ferror(stdout) != 0) {
        (void)fail(g, "cannot write to standard output: %s", strerror(errno));
        return CONFIG_EXIT_USAGE;
    }
    return action == CONFIG_ACTION_CHECK ? CONFIG_CHECK : CONFIG_EXIT_OK;
}

static enum config_action parse(struct gather *g, char *const *argv, char *const *envp)
{
    enum config_option action = CONFIG_OPTIONS_N;
    int argc = 0;

    while (argv[argc] != NULL) {
        argc++;
    }
    if (!gather_flags(g, argc, argv, &action)) {
        return CONFIG_EXIT_USAGE;
    }
    if (action != CONFIG_OPTIONS_N) {
        return run_action(g, action);
    }
    gather_environment(g, envp);
    g->path = g->given[CONFIG_FLAG][CONFIG_ACTION_FILE].text;
    if (g->path == NULL) {
        g->path = g->given[CONFIG_ENVIRONMENT][CONFIG_ACTION_FILE].text;
    }
    if (!gather_file(g)) {
        return CONFIG_EXIT_USAGE;
    }
    if (!set_values(g) || !is_consistent(g)) {
        return CONFIG_EXIT_USAGE;
    }
    choose_cluster_name(g);
    if (g->given[CONFIG_FLAG][CONFIG_ACTION_CHECK].text != NULL) {
        return run_action(g, CONFIG_ACTION_CHECK);
    }
    return CONFIG_RUN;
}

enum config_action config_parse(char *const *argv, char *const *envp, struct config *ret,
                                char *errmsg, size_t errmsg_len)
{
    struct gather *g = mem_zalloc(1, sizeof *g);
    enum config_action action;

    g->errmsg = errmsg;
    g->errmsg_len = errmsg_len;
    action = parse(g, argv, envp);
    if (action == CONFIG_RUN || action == CONFIG_CHECK) {
        *ret = g->config;
    } else {
        config_fini(&g->config);
    }
    for (int i = 0; i < CONFIG_SOURCES_N * CONFIG_OPTIONS_N; i++) {
        free(g->given[i / CONFIG_OPTIONS_N][i % CONFIG_OPTIONS_N].joined);
    }
    free(g->file);
    free(g->values);
    free(g);
    return action;
}

void config_fini(struct config *c)
{
    for (unsigned i = 0; i < CONFIG_VALUES_N; i++) {
        config_value_clear(c, (enum config_option)i);
    }
    memset(c, 0, sizeof *c);
}
