/*
 * options.h - the command line of callsign, from one table.
 *
 * The parser, --help, the manual page and the completions (tools/manual.h) use the tables in
 * options_table.c, so that all have the same options.
 *
 * Threads: none. Memory: `struct options` borrows from argv, whose values may be changed.
 */
#ifndef CALLSIGN_COMMAND_OPTIONS_H
#define CALLSIGN_COMMAND_OPTIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "client/callsign.h"
#include "consul/config.h"

struct options;

#define OPTIONS_ENDPOINT_DEFAULT "127.0.0.1:8101"
#define OPTIONS_TIME_HELP        "TIME is in seconds, or has units: 500ms, 1m30s, 1.5h or 7d.\n"

enum options_command {
    OPTIONS_PUT,
    OPTIONS_GET,
    OPTIONS_REMOVE,
    OPTIONS_LIST,
    OPTIONS_BATCH,
    OPTIONS_WATCH,
    OPTIONS_HISTORY,
    OPTIONS_CLAIM,
    OPTIONS_CLAIM_CONFIRM,
    OPTIONS_CLAIM_ABORT,
    OPTIONS_RUN_JOB, /* callsign run */
    OPTIONS_PS,
    OPTIONS_MOVE,
    OPTIONS_DRAIN,
    OPTIONS_UNDRAIN,
    OPTIONS_PAUSE,
    OPTIONS_RESUME,
    OPTIONS_FORGET,
    OPTIONS_VALUE_GET,
    OPTIONS_VALUE_SET,
    OPTIONS_VALUE_REMOVE,
    OPTIONS_VALUE_LIST,
    OPTIONS_VALUE_EXPORT,
    OPTIONS_VALUE_IMPORT,
    OPTIONS_GROUP_JOIN,
    OPTIONS_GROUP_LEAVE,
    OPTIONS_GROUP_LIST,
    OPTIONS_GROUP_WATCH,
    OPTIONS_NODE_LIST,
    OPTIONS_NODE_UP,
    OPTIONS_NODE_KEEP,
    OPTIONS_NODE_DOWN,
    OPTIONS_NODE_SWEEP,
    OPTIONS_ENV_LIST,
    OPTIONS_ENV_REMOVE,
    OPTIONS_MEMBER_LIST,
    OPTIONS_MEMBER_INVITE,
    OPTIONS_MEMBER_ADD,
    OPTIONS_MEMBER_REMOVE,
    OPTIONS_MEMBER_LEAD,
    OPTIONS_INVITATION_LIST,
    OPTIONS_INVITATION_REVOKE,
    OPTIONS_TOKEN_CREATE,
    OPTIONS_TOKEN_LIST,
    OPTIONS_TOKEN_REVOKE,
    OPTIONS_CA_STATUS,
    OPTIONS_CA_ROTATE,
    OPTIONS_CA_UPDATE,
    OPTIONS_SNAPSHOT_SAVE,
    OPTIONS_SNAPSHOT_RESTORE,
    OPTIONS_SNAPSHOT_INSPECT,
    OPTIONS_STATUS,
    OPTIONS_HEALTH,
    OPTIONS_TOP,
    OPTIONS_DOCTOR,
    OPTIONS_GATEWAY,
    OPTIONS_SERVICE_LIST,
    OPTIONS_KUBERNETES_PUBLISH,
    OPTIONS_KUBERNETES_RESTORE,
    OPTIONS_SANDBOX, /* has its own parser */
    OPTIONS_VERSION_COMMAND,
    OPTIONS_HELP_COMMAND,
    OPTIONS_COMMANDS_N,
};

/* A set of commands. It is empty if all its members are zero. Read it only with the functions
 * below, because a set has two forms. */
struct options_set {
    bool is_inverted; /* the set has exactly the commands that are not listed */
    bool is_listed[OPTIONS_COMMANDS_N];
};

/* The parts of an initializer of a set, as in {OPTIONS_ON(PUT), OPTIONS_ON(GET)}, {OPTIONS_ALL} and
 * {OPTIONS_ALL_EXCEPT(OPTIONS_ON(DOCTOR))}. The compiler warns if a command is listed twice. */
#define OPTIONS_ON(command)     .is_listed[OPTIONS_##command] = true
#define OPTIONS_ALL             .is_inverted = true
#define OPTIONS_ALL_EXCEPT(...) .is_inverted = true, __VA_ARGS__

/* The braces of such an initializer. With literal braces inside a row of a table, clang-format
 * gives each member of the row a line of its own. */
#define OPTIONS_SET(...)                                                                           \
    {                                                                                              \
        __VA_ARGS__                                                                                \
    }

bool options_set_has(const struct options_set *set, enum options_command command);
void options_set_add(struct options_set *set, enum options_command command);
unsigned options_set_count(const struct options_set *set);
bool options_set_is_empty(const struct options_set *set);
bool options_set_is_all(const struct options_set *set);

/* Whether the set has this command and no other. */
bool options_set_is_only(const struct options_set *set, enum options_command command);

/* Whether `set` has every command of `part`. */
bool options_set_includes(const struct options_set *set, const struct options_set *part);
bool options_set_equals(const struct options_set *a, const struct options_set *b);

/* Returns the commands that are in both sets. */
struct options_set options_set_intersect(const struct options_set *a, const struct options_set *b);

enum { OPTIONS_ARGUMENTS_ANY = 1 << 20 };

/* A command has a name and, for some, a second word: "claim confirm". */
struct options_command_spec {
    const char *name;
    const char *sub; /* NULL if there is no second word */
    const char *arguments;
    int count_min; /* the minimum number of arguments */
    int count_max;
    const char *help;
};

struct options_spec {
    const char *name;
    const char *argument;        /* the name of the value in --help, or NULL if it takes none */
    struct options_set commands; /* the commands that take it */
    /* Parses and stores the value. May modify the string, which must live as long as the options.
     * Returns false if the value is invalid. */
    bool (*set)(struct options *o, char *value);
    /* If `set` is NULL, the offset of the bool or string in struct options that gets the value. It
     * is 0 for the actions --help and --version. */
    size_t offset;
    const char *help; /* may have several lines */
};

/* An exit status, and the commands that may end with it. */
struct options_status {
    int status;
    struct options_set commands;
    const char *help; /* may have several lines */
};

extern const struct options_command_spec options_commands[OPTIONS_COMMANDS_N];
/* The heading of the group that begins with a command, or NULL. */
extern const char *const options_tasks[OPTIONS_COMMANDS_N];
/* Lines that list the roles and bindings of tokens. */
extern const char options_token_rights[];
/* Indented lines for a shell, or NULL. */
extern const char *const options_examples[OPTIONS_COMMANDS_N];
extern const struct options_spec options_specs[];
extern const unsigned options_specs_count;
extern const struct options_status options_statuses[];
extern const unsigned options_statuses_count;
extern const char options_doctor_statuses[];
extern const char options_run_statuses[];
extern const char options_lock_statuses[];

/* Whether the command changes something in the cluster. */
bool options_writes(enum options_command command);

/* Whether it removes a replica, or data that its arguments do not name one by one. */
bool options_is_destructive(const struct options *o);

enum { OPTIONS_SPECS_MAX = 96, OPTIONS_HOST_BYTES_MAX = 256 };

enum options_action {
    OPTIONS_RUN,
    OPTIONS_HELP,
    OPTIONS_VERSION,
    OPTIONS_USAGE, /* the command line is wrong */
};

enum { OPTIONS_WHY_MAX = 512, OPTIONS_ATTRIBUTES_MAX = 16 };

/* The --health options of `run`. */
struct options_health {
    const char *command; /* at most one of these two is not NULL */
    const char *url;
    uint32_t interval_ms;
    uint32_t timeout_ms;
    uint32_t start_period_ms;
    unsigned retries;
    bool publishes_output;
    bool is_tuned; /* an option was given that has no effect without a check */
};

static inline bool options_has_check(const struct options_health *health)
{
    return health->command != NULL || health->url != NULL;
}

struct options {
    enum options_command command;
    const char *name; /* the first argument, which names a process, claim or file */
    char **names;     /* all arguments; `name` is the first */
    int names_count;
    struct options_set shown; /* with OPTIONS_HELP, the commands to show help for */
    uint64_t node_id;         /* the id of a node, or of a member */
    uint64_t process_id;
    const char *peer_address;
    const char *http_address;

    uint64_t env_id;
    uint64_t values_env_id; /* differs from env_id only in a job of `callsign run` */
    uint64_t other_env_id;  /* where an earlier release may have put them, or values_env_id */
    bool has_env;           /* --env was given */
    bool has_consistency;
    bool has_at_least;
    enum callsign_consistency consistency;
    uint64_t at_least;
    bool has_after;
    uint64_t after;
    uint64_t mark; /* the history mark given with --after, or 0 */
    uint32_t wait_ms;
    bool has_wait;
    uint32_t start_wait_ms;
    bool has_start_wait;
    uint32_t ttl_ms;
    uint64_t hold_ms;
    uint64_t max_time_ms; /* 0 without --max-time */
    bool lets_finish;
    bool stops_leftovers;
    enum callsign_role role; /* that of --role, or else what the other options show */
    bool restart;
    bool has_stop_timeout;
    uint32_t stop_timeout_ms;
    int stop_signal; /* 0 without --stop-signal */
    bool is_kill_mode_mixed;
    struct options_health health;
    const char *lock; /* the lock that `health` judges, or NULL for the cluster */
    bool has_skip_status;
    uint64_t skip_status;
    bool if_absent;
    bool if_held;
    bool is_unguarded;
    bool with_values;
    bool with_changes;
    bool keys_only;
    bool replace;
    bool with_config_map;
    bool without_authority;
    bool with_credentials;
    uint64_t above;     /* the revision given with --above, or 0 */
    uint64_t keep;      /* the number of backups to keep, or 0 without --keep */
    uint64_t limit;     /* the number of changes that `history` shows */
    uint64_t expires_s; /* 0 without --expires */
    bool fresh;
    bool has_grace;
    uint64_t grace_s;
    bool has_if_revision;
    uint64_t if_revision;
    bool has_if_owner;
    uint64_t if_node_id;
    uint64_t if_process_id;
    const char *separator; /* NULL: a list has no folders */
    const char *prefix;    /* NULL selects all names */
    const char *host;      /* of --host, --from or a drain; NULL selects all hosts */
    const char *to;        /* NULL: the next standby */
    const char *reason;    /* of a pause or drain, or NULL */
    uint64_t for_ms;       /* how long a drain lasts after the command */
    bool exclusive;
    bool existing;
    bool force;
    bool any_host;
    bool when_safe;
    bool all;
    bool dry_run;
    bool has_node;
    bool unleased;
    bool has_leader;     /* --has-leader was given */
    const char *address; /* the node's address from --address, or NULL */
                         /* The attributes of a node: pairs of name and value, followed by NULL. */
    const char *attributes[2 * OPTIONS_ATTRIBUTES_MAX + 1];
    unsigned attributes_count;
    uint64_t incarnation; /* a node's incarnation, CALLSIGN_INCARNATION_NEW, or 0 for any */
    struct consul_config gateway;
    bool locate;
    bool chunk; /* --chunk, or `value import` */
    bool headers;
    bool json;
    const char *color; /* "auto", "always" or "never" */
    uint32_t timeout_ms;
    const char *endpoints[CALLSIGN_ENDPOINTS_MAX];
    size_t endpoints_count;
    /* The profile from which the endpoints are, or NULL. */
    const char *endpoints_profile;
    const char *profile;    /* NULL without --profile */
    const char *token_file; /* NULL if no token is used */
    const char *ca_file;
    const char *cert_file;
    const char *key_file;
    bool insecure_token;
    bool is_cluster_by_default; /* no option, variable or enclosing `run` has chosen it */
    bool fixed_endpoints;
    bool given[OPTIONS_SPECS_MAX]; /* which rows of options_specs are on the command line */
    bool has_options;
    /* These settings as the profile has them, for the job of `callsign run`, or NULL. */
    const char *profile_timeout;
    const char *profile_color;
    /* Why the command line may not mean what the user intends, or "". */
    char warning[OPTIONS_WHY_MAX];
};

/* Parses the command line. If the result is OPTIONS_USAGE, `ret_why` (OPTIONS_WHY_MAX bytes) has
 * the reason, and only `json` of the options is valid. */
enum options_action options_parse(int argc, char **argv, struct options *ret_options,
                                  char *ret_why);

/* Sets an option that says how to reach the cluster, unless it was on the command line. The value
 * may be changed, and must live as long as the options. On failure, returns false, and `ret_why`
 * has the reason. */
bool options_configure(struct options *o, const char *name, char *value, char *ret_why);

/* Parses an operation of a batch: put, get or remove, with the options for the environment and the
 * conditions. */
enum options_action options_parse_op(int argc, char **argv, uint64_t env_id,
                                     struct options *ret_options, char *ret_why);

/* Whether the option with this name is on the command line. */
bool options_is_given(const struct options *o, const char *name);

/* Whether the command is `value`, or has --values. */
bool options_is_of_values(const struct options *o);

/* Prints the help for these commands, or an overview if the set has all commands. */
void options_help(FILE *out, const struct options_set *commands);

#endif
