#include "command/options/options.h"

#include <getopt.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "base/decimal.h"
#include "base/plaintext.h"
#include "base/redact.h"
#include "base/timespan.h"
#include "client/c/text.h"
#include "command/options/options_run.h"
#include "command/options/options_suggest.h"

enum {
    TIMEOUT_DEFAULT_MS = 5000,
    SAVE_TIMEOUT_DEFAULT_MS = 600000, /* enough for millions of names over a slow network */
    TTL_DEFAULT_MS = 10000,
    CHANGES_DEFAULT = 100,
    OPTION_FIRST = 256, /* the first value for long options in getopt_long(), above all letters */
    NO_OPTION = 1,      /* what getopt_long() returns for another word */
};

/* These find a hang within 24 s, which leaves 6 s of half a minute to stop the command. */
static const struct options_health health_defaults = {
    .interval_ms = 5000, .timeout_ms = 3000, .retries = 3};

/* With "-", getopt_long() returns all words in their order, whatever POSIXLY_CORRECT says. */
#define LETTERS   "-:hV"
#define DASH_HINT "write -- before a name that begins with -"
#define RUN_HINT  "write 'callsign run [OPTION]... NAME -- PROGRAM [ARGUMENT]...'"

#define ON(command) OPTIONS_ON(command)
#define SET(...)    OPTIONS_SET(__VA_ARGS__)

static void fill_long_options(struct option *longs)
{
    for (int i = 0; i < (int)options_specs_count; i++) {
        longs[i] = (struct option){
            .name = options_specs[i].name,
            .has_arg = options_specs[i].argument != NULL ? required_argument : no_argument,
            .val = OPTION_FIRST + i,
        };
    }
    longs[options_specs_count] = (struct option){.name = NULL};
}

/* Returns the number of words in the name of the command, or 0 if there is no such command. */
static int find_command(int count, char **words, enum options_command *ret)
{
    for (int i = 0; count > 0 && i < OPTIONS_COMMANDS_N; i++) {
        const struct options_command_spec *spec = &options_commands[i];

        if (strcmp(words[0], spec->name) == 0 &&
            (spec->sub == NULL || (count > 1 && strcmp(words[1], spec->sub) == 0))) {
            *ret = (enum options_command)i;
            return spec->sub == NULL ? 1 : 2;
        }
    }
    return 0;
}

/* Lists the first words of all commands or, if `name` is given, the words that may follow it. */
static void list_words(const char *name, char *ret_list, size_t size)
{
    const char *last = "";
    size_t len = 0;

    ret_list[0] = '\0';
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        const struct options_command_spec *spec = &options_commands[i];
        const char *word = name == NULL ? spec->name : spec->sub;

        if ((name == NULL || strcmp(spec->name, name) == 0) && word != NULL &&
            strcmp(word, last) != 0 && len < size) {
            len += (size_t)snprintf(ret_list + len, size - len, "%s%s", len > 0 ? ", " : "", word);
            last = word;
        }
    }
}

static bool has_sub(const char *name)
{
    char list[OPTIONS_WHY_MAX];

    list_words(name, list, sizeof(list));
    return list[0] != '\0';
}

__attribute__((format(printf, 2, 3))) static enum options_action wrong(char *ret_why,
                                                                       const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(ret_why, OPTIONS_WHY_MAX, format, args);
    va_end(args);
    for (char *c = ret_why; *c != '\0'; c++) {
        if (*c == '\n') {
            *c = ' '; /* quoted help texts have line breaks */
        }
    }
    redact_tokens(ret_why);
    return OPTIONS_USAGE;
}

/* Adds to the warning. It is for lines that look wrong, but may be intended. */
__attribute__((format(printf, 2, 3))) static void add_warning(struct options *o, const char *format,
                                                              ...)
{
    size_t len = strlen(o->warning);
    va_list args;

    if (len > 0) {
        (void)snprintf(o->warning + len, sizeof(o->warning) - len, "; ");
        len = strlen(o->warning);
    }
    va_start(args, format);
    (void)vsnprintf(o->warning + len, sizeof(o->warning) - len, format, args);
    va_end(args);
}

/* Reports a missing or unknown command, and what could be meant. */
static enum options_action no_command(int count, char **words, char *ret_why)
{
    char list[OPTIONS_WHY_MAX / 2];
    char shown[REDACT_URL_MAX];
    const char *similar;

    list_words(NULL, list, sizeof(list));
    if (count == 0) {
        return wrong(ret_why, "a command is missing: %s", list);
    }
    if (has_sub(words[0])) {
        list_words(words[0], list, sizeof(list));
        return wrong(ret_why, "%s needs one of these words: %s", words[0], list);
    }
    similar = suggest_command(words[0]);
    return wrong(ret_why, "'%.100s' is no command: %s", redact_url(words[0], shown, sizeof(shown)),
                 similar != NULL ? similar : list);
}

/* Parses the arguments that are numbers. */
static enum options_action parse_numbers(char **words, struct options *o, char *ret_why)
{
    static const struct {
        struct options_set commands;
        int index;
        const char *what;
        size_t offset;
    } numbers[] = {
        {SET(ON(PUT), ON(CLAIM), ON(GROUP_JOIN), ON(GROUP_LEAVE)), 1, "NODE_ID",
         offsetof(struct options, node_id)},
        {SET(ON(PUT), ON(GROUP_JOIN), ON(GROUP_LEAVE)), 2, "PROCESS_ID",
         offsetof(struct options, process_id)},
        {SET(ON(ENV_REMOVE)), 0, "ENV_ID", offsetof(struct options, env_id)},
        {SET(ON(CLAIM_CONFIRM)), 1, "PROCESS_ID", offsetof(struct options, process_id)},
        {SET(ON(NODE_UP), ON(NODE_KEEP), ON(NODE_DOWN)), 0, "NODE_ID",
         offsetof(struct options, node_id)},
        {SET(ON(MEMBER_INVITE), ON(MEMBER_ADD), ON(MEMBER_REMOVE), ON(MEMBER_LEAD),
             ON(INVITATION_REVOKE)),
         0, "ID", offsetof(struct options, node_id)},
    };

    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        const char *word;

        if (!options_set_has(&numbers[i].commands, o->command) ||
            numbers[i].index >= o->names_count) {
            continue;
        }
        word = words[numbers[i].index];
        if (!decimal_parse(word, strlen(word), (uint64_t *)((char *)o + numbers[i].offset))) {
            return wrong(ret_why, "%s '%.200s' is not an integer from 0 to 18446744073709551615",
                         numbers[i].what, word);
        }
    }
    return OPTIONS_RUN;
}

static enum options_action wrong_argument_count(const struct options_command_spec *spec,
                                                char *ret_why)
{
    const char *takes = "these arguments: ";

    if (spec->count_max == 0) {
        takes = "no arguments";
    } else if (spec->count_max == spec->count_min) {
        takes = "exactly these arguments: ";
    }
    if (spec->sub == NULL) {
        return wrong(ret_why, "%s takes %s%s", spec->name, takes, spec->arguments);
    }
    return wrong(ret_why, "%s %s takes %s%s", spec->name, spec->sub, takes, spec->arguments);
}

/* Parses the command and its arguments. */
static enum options_action parse_words(int count, char **words, struct options *o, char *ret_why)
{
    const struct options_command_spec *spec;
    int used = find_command(count, words, &o->command);

    if (used == 0) {
        return no_command(count, words, ret_why);
    }
    spec = &options_commands[o->command];
    count -= used;
    words += used;
    if (count < spec->count_min || count > spec->count_max) {
        return wrong_argument_count(spec, ret_why);
    }
    o->names = words;
    o->names_count = count;
    o->name = count > 0 ? words[0] : NULL;
    if (o->command == OPTIONS_MEMBER_ADD) {
        o->peer_address = words[1];
        o->http_address = words[2];
    }
    return parse_numbers(words, o, ret_why);
}

/* Checks that the value of --incarnation fits the command. */
static enum options_action check_incarnation(const struct options *o, char *ret_why)
{
    const bool begins = o->incarnation == CALLSIGN_INCARNATION_NEW;

    if (begins && o->command != OPTIONS_NODE_UP && o->command != OPTIONS_NODE_KEEP) {
        return wrong(ret_why, "only node up and node keep begin an incarnation");
    }
    if (!begins && o->incarnation != 0 && o->command == OPTIONS_NODE_KEEP) {
        return wrong(ret_why, "node keep takes --incarnation new, because it begins another one "
                              "if the lease is lost");
    }
    if (o->incarnation != 0 && o->command == OPTIONS_REMOVE && !o->has_if_owner) {
        return wrong(ret_why, "--incarnation needs --if-owner, which names the node");
    }
    return OPTIONS_RUN;
}

static enum options_action check_value_remove(const struct options *o, char *ret_why)
{
    if ((o->name == NULL) == (o->prefix == NULL)) {
        return wrong(ret_why, "value remove takes either KEY or --prefix");
    }
    if (o->prefix == NULL) {
        return OPTIONS_RUN;
    }
    /* An unset variable in a script must not remove everything. */
    if (o->prefix[0] == '\0' || strlen(o->prefix) > CALLSIGN_NAME_MAX) {
        return wrong(ret_why, "the prefix to remove must be 1 to 1024 bytes long");
    }
    if (o->has_if_revision) {
        return wrong(ret_why, "--prefix and --if-revision exclude each other");
    }
    return OPTIONS_RUN;
}

/* A plain run may be a service or a job. */
static enum callsign_role guess_role(const struct options *o)
{
    if (o->restart) {
        return CALLSIGN_ROLE_SERVICE;
    }
    if (o->hold_ms > 0 || o->has_skip_status || o->max_time_ms > 0 || o->lets_finish) {
        return CALLSIGN_ROLE_JOB;
    }
    return CALLSIGN_ROLE_UNSPECIFIED;
}

static enum options_action check_run(struct options *o, char *ret_why)
{
    if (o->role == CALLSIGN_ROLE_UNSPECIFIED) {
        o->role = guess_role(o);
    }
    if (o->restart && o->role == CALLSIGN_ROLE_JOB) {
        return wrong(ret_why, "--role job and --restart exclude each other");
    }
    if (o->restart && (o->has_wait || o->has_skip_status || o->hold_ms != 0)) {
        return wrong(ret_why, "--restart cannot be combined with --wait, --skip-status or --hold");
    }
    if (o->restart && (o->max_time_ms != 0 || o->lets_finish)) {
        return wrong(ret_why, "--restart cannot be combined with --max-time or --let-finish");
    }
    if (o->lets_finish && (o->stops_leftovers || o->role == CALLSIGN_ROLE_SERVICE)) {
        return wrong(ret_why, "--let-finish excludes --stop-leftovers and --role service");
    }
    if (o->has_skip_status && !o->has_wait) {
        return wrong(ret_why, "--skip-status needs --wait, such as --wait 0");
    }
    if (o->health.command != NULL && o->health.url != NULL) {
        return wrong(ret_why, "--health-cmd and --health-url exclude each other");
    }
    if (o->health.is_tuned && !options_has_check(&o->health)) {
        return wrong(ret_why, "--health-interval, --health-timeout and --health-retries need "
                              "--health-cmd or --health-url");
    }
    return OPTIONS_RUN;
}

static enum options_action check_move(const struct options *o, char *ret_why)
{
    if ((o->name == NULL) == (o->host == NULL)) {
        return wrong(ret_why, "move takes either NAME or --from HOST");
    }
    if (o->host != NULL && o->to != NULL && strcmp(o->host, o->to) == 0) {
        return wrong(ret_why, "--from and --to must name different hosts");
    }
    if (o->dry_run && o->host == NULL) {
        return wrong(ret_why, "--dry-run needs --from");
    }
    return OPTIONS_RUN;
}

/* The argument of drain and undrain is a host, and not the name of a singleton. */
static enum options_action check_drain(struct options *o, char *ret_why)
{
    o->host = o->name;
    o->name = NULL;
    if (o->host[0] == '\0' || strlen(o->host) > OPTIONS_HOST_BYTES_MAX) {
        return wrong(ret_why, "the host must be 1 to %d bytes long", OPTIONS_HOST_BYTES_MAX);
    }
    if (o->to != NULL && strcmp(o->host, o->to) == 0) {
        return wrong(ret_why, "--to must name another host than the one to drain");
    }
    if (o->reason != NULL && o->reason[0] == '\0') {
        o->reason = NULL;
    }
    if (o->all && o->reason != NULL) {
        return wrong(ret_why, "--all and --reason exclude each other");
    }
    if (o->for_ms == 0) {
        o->for_ms = TIMESPAN_HOUR;
    }
    return OPTIONS_RUN;
}

/* Checks that the command takes each of the options. */
static enum options_action check_given(const struct options *o, char *ret_why)
{
    for (unsigned i = 0; i < options_specs_count; i++) {
        if (o->given[i] && !options_set_has(&options_specs[i].commands, o->command)) {
            const bool is_host = strcmp(options_specs[i].name, "host") == 0;

            return wrong(ret_why, "%s does not take --%s%s", options_commands[o->command].name,
                         options_specs[i].name, is_host ? ": did you mean '--endpoint'?" : "");
        }
    }
    return OPTIONS_RUN;
}

/* Checks the combination of options. */
static enum options_action check(struct options *o, char *ret_why)
{
    const bool is_list = o->command == OPTIONS_LIST || o->command == OPTIONS_VALUE_LIST;
    const bool is_of_chart =
        o->command == OPTIONS_KUBERNETES_PUBLISH || o->command == OPTIONS_KUBERNETES_RESTORE;

    if (is_of_chart && !o->with_config_map) {
        return wrong(ret_why, "this command needs --with-config-map: upgrade the Helm chart");
    }
    if (o->if_absent && o->has_if_revision) {
        return wrong(ret_why, "--if-absent and --if-revision exclude each other");
    }
    if (o->if_held && o->is_unguarded) {
        return wrong(ret_why, "--if-held and --unguarded exclude each other");
    }
    if (o->has_consistency && o->has_at_least) {
        return wrong(ret_why, "--consistency and --at-least exclude each other");
    }
    if (o->wait_ms > CALLSIGN_WAIT_MAX_MS && (o->has_after || o->command == OPTIONS_CLAIM)) {
        return wrong(ret_why, "--wait takes up to 30 seconds %s",
                     o->has_after ? "with --after" : "for a claim");
    }
    if (o->command == OPTIONS_GET && o->has_after && o->consistency != CALLSIGN_LINEARIZABLE) {
        return wrong(ret_why, "--after excludes --consistency and --at-least");
    }
    if (o->command == OPTIONS_GET && o->has_after && o->names_count > 1) {
        return wrong(ret_why, "--after takes one name");
    }
    if (o->command == OPTIONS_WATCH && o->name != NULL && o->prefix != NULL) {
        return wrong(ret_why, "a watch takes a name or a prefix, not both");
    }
    if (is_list && o->name != NULL && o->prefix != NULL) {
        return wrong(ret_why, "list takes PREFIX or --prefix, not both");
    }
    if (o->command == OPTIONS_MEMBER_INVITE && o->replace != (o->name != NULL)) {
        return wrong(ret_why, "member invite takes no arguments, or --replace ID");
    }
    if (o->command == OPTIONS_HEALTH && o->lock == NULL && (o->has_env || o->has_wait)) {
        return wrong(ret_why, "health takes --env and --wait only with --lock");
    }
    if (o->has_leader && o->lock != NULL) {
        return wrong(ret_why, "--has-leader and --lock exclude each other");
    }
    if (o->command == OPTIONS_MOVE) {
        return check_move(o, ret_why);
    }
    if (o->command == OPTIONS_DRAIN || o->command == OPTIONS_UNDRAIN) {
        return check_drain(o, ret_why);
    }
    if (o->command == OPTIONS_RUN_JOB) {
        return check_run(o, ret_why);
    }
    if (is_list && o->name != NULL) {
        o->prefix = o->name;
    }
    if (o->command == OPTIONS_VALUE_IMPORT) {
        o->chunk = true;
    }
    if (o->command == OPTIONS_VALUE_REMOVE) {
        return check_value_remove(o, ret_why);
    }
    return check_incarnation(o, ret_why);
}

static void *member_of(struct options *o, const struct options_spec *spec)
{
    return (char *)o + spec->offset;
}

static bool set_option(struct options *o, const struct options_spec *spec, char *value)
{
    void *member = member_of(o, spec);

    if (spec->set != NULL) {
        return spec->set(o, value);
    }
    if (spec->argument == NULL) {
        *(bool *)member = true;
        return true;
    }
    *(const char **)member = value;
    return value[0] != '\0' || strcmp(spec->argument, "FILE") != 0;
}

/* Reports what getopt_long() returned '?' for. */
static enum options_action no_option(char **argv, char *ret_why)
{
    const char *word = argv[optind - 1];
    const char *similar;

    if (optopt >= OPTION_FIRST) {
        return wrong(ret_why, "--%s takes no value", options_specs[optopt - OPTION_FIRST].name);
    }
    if (optopt != 0) {
        return wrong(ret_why, "'-%c' is not an option: " DASH_HINT, optopt);
    }
    similar = suggest_option(word);
    return wrong(ret_why, "'%.*s' is not an option: %s", (int)strcspn(word, "="), word,
                 similar != NULL ? similar : DASH_HINT);
}

/* Whether the word is the full name of an option, perhaps with a value. */
static bool is_option(const char *word)
{
    size_t len;

    if (strncmp(word, "--", 2) != 0) {
        return false;
    }
    word += 2;
    len = strcspn(word, "=");
    for (unsigned i = 0; i < options_specs_count; i++) {
        if (strlen(options_specs[i].name) == len &&
            strncmp(options_specs[i].name, word, len) == 0) {
            return true;
        }
    }
    return false;
}

/* Whether dropping one of two values could turn a failure into a success. */
static bool is_condition(const struct options_spec *spec)
{
    return strncmp(spec->name, "if-", 3) == 0 || strcmp(spec->name, "lock") == 0 ||
           strcmp(spec->name, "from") == 0;
}

/* Whether a user may expect that a repeated option selects more. */
static bool is_selection(const struct options_spec *spec)
{
    return strcmp(spec->name, "prefix") == 0 || strcmp(spec->name, "node") == 0 ||
           strcmp(spec->name, "listen") == 0 || strcmp(spec->name, "allow-checks-to") == 0 ||
           strcmp(spec->name, "http-name") == 0 || strcmp(spec->name, "health-cmd") == 0 ||
           strcmp(spec->name, "health-url") == 0 || strcmp(spec->name, "host") == 0;
}

/* Applies the long option that getopt_long() has returned, and records it in o->given. */
static enum options_action take_option(char **argv, int index, struct options *o, char *ret_why)
{
    const struct options_spec *spec = &options_specs[index];
    const bool is_repeated = o->given[index];
    const bool took_next_word = spec->argument != NULL && optarg == argv[optind - 1];
    char shown[REDACT_URL_MAX];

    if (spec->set == NULL && spec->offset == 0) {
        return strcmp(spec->name, "help") == 0 ? OPTIONS_HELP : OPTIONS_VERSION;
    }
    /* Other options may be repeated: the last value is used. */
    if (is_repeated && is_condition(spec)) {
        return wrong(ret_why, "--%s is given twice", spec->name);
    }
    if (is_repeated && is_selection(spec)) {
        add_warning(o, "only the last --%s is used", spec->name);
    }
    /* An empty variable in a script leaves an option without its value. */
    if (took_next_word && is_option(optarg)) {
        return wrong(
            ret_why,
            "--%s needs a value, but an option follows: if that is the value, write --%s=VALUE",
            spec->name, spec->name);
    }
    if (took_next_word && strcmp(optarg, "--") == 0) {
        add_warning(o, "-- is taken as the value of --%s", spec->name);
    }
    o->given[index] = true;
    o->has_options = true;
    if (!set_option(o, spec, optarg)) {
        return wrong(ret_why, "--%s takes %s, not '%.200s': %s", spec->name, spec->argument,
                     redact_url(optarg, shown, sizeof(shown)), spec->help);
    }
    return OPTIONS_RUN;
}

bool options_is_given(const struct options *o, const char *name)
{
    for (unsigned i = 0; i < options_specs_count; i++) {
        if (strcmp(options_specs[i].name, name) == 0) {
            return o->given[i];
        }
    }
    return false;
}

/* Reads a word that begins with -h or -V. A text such as "-high" is no request for help. */
static enum options_action take_letter(const char *word, char *ret_why)
{
    if (strcmp(word, "-h") == 0 || strcmp(word, "-help") == 0) {
        return OPTIONS_HELP;
    }
    if (strcmp(word, "-V") == 0) {
        return OPTIONS_VERSION;
    }
    return wrong(ret_why, "'%.200s' is not an option: " DASH_HINT, word);
}

/* The words of a command line that are no options. */
struct options_words {
    char **at;
    int count;
    bool has_separator;
    int before_separator; /* the number of words before "--" */
};

/* Whether the words are "run NAME PROGRAM", or more. An option after these may be meant for
 * `run`, so passing it on could silently move the lock. */
static bool has_program(const struct options_words *words)
{
    return words->count >= 3 && strcmp(words->at[0], "run") == 0;
}

/* Looks for --json in the words after a mistake, which are not parsed. */
static void find_late_json(int count, char **rest, struct options *o)
{
    for (int i = 0; i < count && strcmp(rest[i], "--") != 0; i++) {
        if (strcmp(rest[i], "--json") == 0) {
            o->json = true;
        }
    }
}

/* Reads all options, and collects the other words in argv. With OPTIONS_RUN, these end where argv
 * does. Otherwise they are those before the option that has ended the parsing. */
static enum options_action parse_options(int argc, char **argv, struct options *o,
                                         struct options_words *words, char *ret_why)
{
    struct option longs[OPTIONS_SPECS_MAX + 1];
    int next = 1; /* the word that getopt_long() reads */
    int at;

    *words = (struct options_words){.at = argv + 1};
    fill_long_options(longs);
    opterr = 0;
    optind = 0; /* makes glibc reset its state, so that it can parse another command line */
    while ((at = getopt_long(argc, argv, LETTERS, longs, NULL)) != -1) {
        enum options_action action = OPTIONS_RUN;

        if (at == NO_OPTION) {
            words->at[words->count++] = optarg;
        } else if (has_program(words)) {
            action = wrong(ret_why, "an option after the program is ambiguous: " RUN_HINT);
        } else if (at == '?') {
            action = no_option(argv, ret_why);
        } else if (at == ':') {
            action = wrong(ret_why, "'%.200s' needs a value", argv[next]);
        } else if (at < OPTION_FIRST) {
            action = take_letter(argv[next], ret_why);
        } else {
            action = take_option(argv, at - OPTION_FIRST, o, ret_why);
        }
        if (action == OPTIONS_USAGE && !has_program(words)) {
            find_late_json(argc - next, argv + next, o);
        }
        if (action != OPTIONS_RUN) {
            return action;
        }
        next = optind;
    }
    /* Join the words with those after "--". */
    words->has_separator = next < argc;
    words->before_separator = words->count;
    words->at = argv + optind - words->count;
    memmove(words->at, argv + 1, (size_t)words->count * sizeof(argv[0]));
    words->count += argc - optind;
    return OPTIONS_RUN;
}

/* Whether an operation in a batch accepts the option. It accepts the options of put or remove, but
 * not the global ones. A get in a batch accepts the conditions of a remove, and a value get those
 * of a value set. */
static bool is_of_op(const struct options_spec *spec, enum options_command command)
{
    const struct options_set *takers = &spec->commands;

    if (options_set_is_all(takers)) {
        return false;
    }
    if (!options_set_has(takers, OPTIONS_PUT) && !options_set_has(takers, OPTIONS_REMOVE)) {
        return false;
    }
    if (command == OPTIONS_GET && options_set_has(takers, OPTIONS_REMOVE)) {
        return true;
    }
    if (command == OPTIONS_VALUE_GET && options_set_has(takers, OPTIONS_VALUE_SET)) {
        return true;
    }
    return options_set_has(takers, command);
}

enum options_action options_parse_op(int argc, char **argv, uint64_t env_id,
                                     struct options *ret_options, char *ret_why)
{
    static const struct options_set operations = {ON(PUT),       ON(GET),       ON(REMOVE),
                                                  ON(VALUE_SET), ON(VALUE_GET), ON(VALUE_REMOVE)};
    struct options *o = ret_options;
    enum options_action action;
    struct options_words words;

    *o = (struct options){.env_id = env_id, .color = "auto"};
    action = parse_options(argc, argv, o, &words, ret_why);
    if (action == OPTIONS_RUN) {
        action = parse_words(words.count, words.at, o, ret_why);
    }
    if (action == OPTIONS_USAGE) {
        return action;
    }
    if (action != OPTIONS_RUN || !options_set_has(&operations, o->command)) {
        return wrong(ret_why,
                     "a batch takes only put, get and remove, and value set, get and remove");
    }
    if (o->names_count > 1 && o->command != OPTIONS_PUT && o->command != OPTIONS_VALUE_SET) {
        return wrong(ret_why, "%s in a batch takes one name", options_commands[o->command].name);
    }
    if (o->incarnation != 0) {
        return wrong(ret_why, "--incarnation is for the whole batch");
    }
    for (unsigned i = 0; i < options_specs_count; i++) {
        if (o->given[i] && !is_of_op(&options_specs[i], o->command)) {
            return wrong(ret_why, "%s in a batch does not take --%s",
                         options_commands[o->command].name, options_specs[i].name);
        }
    }
    return check(o, ret_why);
}

/* Returns the set of the commands that the words name. It may be empty. */
static struct options_set find_named(int count, char **words)
{
    struct options_set first = {0};
    struct options_set both = {0};

    for (int i = 0; count > 0 && i < OPTIONS_COMMANDS_N; i++) {
        const struct options_command_spec *spec = &options_commands[i];

        if (strcmp(words[0], spec->name) == 0) {
            options_set_add(&first, i);
            if (count > 1 && spec->sub != NULL && strcmp(words[1], spec->sub) == 0) {
                options_set_add(&both, i);
            }
        }
    }
    return options_set_is_empty(&both) ? first : both;
}

/* Sets which commands the help is about: those in the arguments of "help" or, with --help, the
 * first one on the command line. */
static enum options_action parse_help(int argc, char **argv, struct options *o, char *ret_why)
{
    bool by_option = o->command != OPTIONS_HELP_COMMAND;
    int count = o->names_count;
    char **words = o->names;

    if (by_option) {
        count = argc - 1;
        words = argv + 1;
    }
    o->shown = find_named(count, words);
    if (!by_option && count > 0 && options_set_is_empty(&o->shown)) {
        return no_command(count, words, ret_why);
    }
    for (; options_set_is_empty(&o->shown) && count > 0; count--) {
        o->shown = find_named(count, words++);
    }
    if (options_set_is_empty(&o->shown)) {
        o->shown = (struct options_set){OPTIONS_ALL};
    }
    return OPTIONS_HELP;
}

static uint32_t default_timeout(enum options_command command)
{
    if (command == OPTIONS_SNAPSHOT_SAVE || command == OPTIONS_SNAPSHOT_RESTORE) {
        return SAVE_TIMEOUT_DEFAULT_MS;
    }
    return TIMEOUT_DEFAULT_MS;
}

static enum options_action check_separator(const struct options_words *words, struct options *o,
                                           char *ret_why)
{
    struct options_run_doubt doubt;

    if (o->command != OPTIONS_RUN_JOB || !words->has_separator) {
        return OPTIONS_RUN;
    }
    doubt = options_run_check_separator(o->names, words->before_separator - 1);
    if (doubt.is_refused) {
        return wrong(ret_why, "%s: " RUN_HINT, doubt.why);
    }
    if (doubt.why != NULL) {
        add_warning(o, "%s: " RUN_HINT, doubt.why);
    }
    return OPTIONS_RUN;
}

/* "value set KEY -V" exits with status 0, and stores nothing. */
static void warn_of_skipped_command(const struct options_words *words, struct options *o)
{
    enum options_command command;
    const int used = find_command(words->count, words->at, &command);

    if (used > 0 && words->count > used) {
        add_warning(o, "an option asks for the help or the version, so the command was not run");
    }
}

bool options_is_of_values(const struct options *o)
{
    return o->with_values || strcmp(options_commands[o->command].name, "value") == 0;
}

enum options_action options_parse(int argc, char **argv, struct options *ret_options, char *ret_why)
{
    struct options *o = ret_options;
    enum options_action action;
    struct options_words words;

    *o = (struct options){.env_id = CALLSIGN_ENV_DEFAULT,
                          .ttl_ms = TTL_DEFAULT_MS,
                          .limit = CHANGES_DEFAULT,
                          .health = health_defaults,
                          .color = "auto"};
    action = parse_options(argc, argv, o, &words, ret_why);
    if (action == OPTIONS_HELP || action == OPTIONS_VERSION) {
        warn_of_skipped_command(&words, o);
    }
    if (action == OPTIONS_RUN) {
        action = parse_words(words.count, words.at, o, ret_why);
    }
    if (action == OPTIONS_RUN) {
        o->insecure_token |= o->gateway.insecure;
        action = check_given(o, ret_why);
    }
    if (action == OPTIONS_RUN) {
        action = check(o, ret_why);
    }
    if (action == OPTIONS_RUN) {
        action = check_separator(&words, o, ret_why);
    }
    if (action == OPTIONS_HELP || (action == OPTIONS_RUN && o->command == OPTIONS_HELP_COMMAND)) {
        return parse_help(argc, argv, o, ret_why);
    }
    if (o->command == OPTIONS_GATEWAY && o->timeout_ms != 0) {
        add_warning(o, "--timeout has no effect on the gateway");
    }
    if (o->timeout_ms == 0) {
        o->timeout_ms = default_timeout(o->command);
    }
    return action;
}

/* Whether a configuration file may have the option: it is for every command, and does not change
 * what scripts read. */
static bool is_setting(const struct options_spec *spec)
{
    return options_set_is_all(&spec->commands) && strcmp(spec->name, "profile") != 0 &&
           (spec->argument != NULL || strcmp(spec->name, "insecure-token") == 0);
}

bool options_configure(struct options *o, const char *name, char *value, char *ret_why)
{
    const struct options_spec *spec = options_specs;
    const struct options_spec *end = options_specs + options_specs_count;
    const char *similar = suggest_option(name);

    while (spec < end && strcmp(spec->name, name) != 0) {
        spec++;
    }
    if (spec == end || !is_setting(spec)) {
        const char *hint = "callsign(1) lists them";

        if (spec < end) {
            hint = "it is only for the command line";
        } else if (similar != NULL) {
            hint = similar;
        }
        (void)wrong(ret_why, "there is no setting '%.200s': %s", name, hint);
        return false;
    }
    if (strcmp(name, "timeout") == 0) {
        o->profile_timeout = value;
    } else if (strcmp(name, "color") == 0) {
        o->profile_color = value;
    }
    if (o->given[spec - options_specs]) {
        return true;
    }
    if (spec->argument == NULL) {
        if (!plaintext_read_switch(value, (bool *)member_of(o, spec))) {
            (void)wrong(ret_why, "%s must be yes or no, not '%.200s'", name, value);
            return false;
        }
        return true;
    }
    if (value[0] == '\0' && strcmp(spec->argument, "FILE") == 0) {
        *(const char **)member_of(o, spec) = NULL;
        return true;
    }
    if (!set_option(o, spec, value)) {
        (void)wrong(ret_why, "%s needs %s: %s", name, spec->argument, spec->help);
        return false;
    }
    return true;
}
