/*
 * cli_state.h - shared by the files of the commands: the current command, and functions to
 * finish it.
 *
 * Threads: one. Memory: up to 4 MiB for the body of an answer.
 */
#ifndef CALLSIGN_COMMAND_CLI_STATE_H
#define CALLSIGN_COMMAND_CLI_STATE_H

#include <time.h>

#include "client/c/json_doc.h"
#include "client/c/text.h"
#include "client/callsign.h"
#include "command/options/options.h"
#include "command/print.h"
#include "command/progress.h"

/* Stands for the author of a pause that was requested without a token. */
#define CLI_UNNAMED_AUTHOR "an operator"

struct whole;

struct cli_state {
    struct callsign *c;
    const struct callsign_config *config; /* the configuration that `c` was created from */
    const struct options *o;
    enum print_form form;
    uint64_t started_ms;
    struct progress progress;
    struct print_rows rows;
    struct callsign_answer answer;
    uint64_t values_removed; /* so far, by a command that needs several requests */
    uint64_t hidden;         /* records of gateways that a list on a terminal has left out */
    uint64_t dead_nodes;     /* those that `node list` on a terminal has left out */
    uint64_t leases_ended, leases_kept; /* so far, by `node sweep` */
    const char *new_bindings; /* borrowed: those of the token that `token create` has made */
    void *page_data;          /* for the callback of cli_fetch_list() */
};

/* Prints the failure in the chosen form, and returns the result. */
enum callsign_result cli_fail(const struct cli_state *r);
/* Like cli_fail(), for a local failure such as a file that cannot be written. */
enum callsign_result cli_fail_here(struct cli_state *r, const char *what, const char *why);
/* Prints the failure, if there is one, and returns the result. */
enum callsign_result cli_finish_quietly(const struct cli_state *r);
/* Prints a warning; `why` may be empty. The warning is dropped if standard error would block,
 * because waiting could let a lease expire. */
void cli_warn(const char *what, const char *why);
/* Prints the entry, or the failure. A terminal shows `done` below the entry, unless it is NULL. */
enum callsign_result cli_finish_entry(struct cli_state *r, const char *done);
/* Ends a list with r->hidden, unless that is 0. `what` is a plural, such as "names". */
void cli_mention_hidden(const struct cli_state *r, const char *what);
/* Prints how many names and values were removed, or the failure. */
enum callsign_result cli_finish_removed(const struct cli_state *r, uint64_t removed);
/* Finishes a command without a result to print. On a terminal, prints `done` to say that it has
 * succeeded. Returns the result. */
enum callsign_result cli_finish(const struct cli_state *r, const char *done, ...)
    __attribute__((format(printf, 2, 3)));

/* The body of a response, both as text and parsed. */
struct cli_body {
    struct text_buf text;
    struct json_doc doc;
};

/* Sends a GET request. Returns false if it fails. Always call cli_free_body() afterwards. */
bool cli_fetch(struct cli_state *r, const char *path, struct cli_body *ret_body);
/* Like cli_fetch(), but for a write, which is sent only once. `json` is its body, or "". */
bool cli_change(struct cli_state *r, const char *method, const char *path, const char *json,
                struct cli_body *ret_body);
/* Like cli_change(), for a route that takes an idempotency key. The request is retried. */
bool cli_post_keyed(struct cli_state *r, const char *path, const char *json,
                    struct cli_body *ret_body);
/* The same if the replica may take `hold_ms` longer. */
bool cli_post_held(struct cli_state *r, const char *path, const char *json, uint32_t hold_ms,
                   struct cli_body *ret_body);
bool cli_delete_keyed(struct cli_state *r, const char *path, struct cli_body *ret_body);
void cli_free_body(struct cli_body *body);
/* Reads a member in RFC 3339, without its fraction. Returns 0 if there is none. */
time_t cli_read_time(const struct json_doc *doc, unsigned object, const char *member);
/* Like cli_read_time(), but returns milliseconds, including those of the fraction. */
int64_t cli_read_time_ms(const struct json_doc *doc, unsigned object, const char *member);
/* Prints the member "warning" of the response, if it has one, on standard error. */
void cli_pass_warning(const struct cli_body *body);
/* Sets r->answer to a failure, for a malformed response. */
void cli_refuse_body(struct cli_state *r);

/* Handles one page of a list. It may set r->answer to a failure; then no more pages are read. */
typedef void (*cli_page_cb)(struct cli_state *r, const struct cli_body *page, bool first);
/* Reads all pages of a list, which is the member `name` of each response. `path` must already
 * contain a query string. Does not print failures. */
enum callsign_result cli_fetch_list(struct cli_state *r, const char *path, const char *name,
                                    cli_page_cb take);

/* A list in a response, and the members of its objects that a table shows. */
struct cli_columns {
    const char *list;
    const char *const *members, *const *headings; /* both arrays end with NULL */
};

/* Prints the list as a table, or each of its objects as a line of JSON. */
void cli_print_page(struct cli_state *r, const struct cli_body *page, bool first,
                    const struct cli_columns *columns);

/* On a terminal, says who holds the lock on r->o->name, who waits for it, and what delays the next
 * grant. If the name is no lock, says where the node of `entry` runs; `entry` may be NULL. Leaves
 * out what the replicas do not support or the token may not read, and never fails. */
void cli_holder_explain(const struct cli_state *r, const struct callsign_entry *entry);

enum callsign_result cli_list(struct cli_state *r);
enum callsign_result cli_watch(struct cli_state *r);
enum callsign_result cli_history(struct cli_state *r);

enum callsign_result cli_ps(struct cli_state *r);
enum callsign_result cli_move(struct cli_state *r);
enum callsign_result cli_move_from(struct cli_state *r);
enum callsign_result cli_drain(struct cli_state *r);
enum callsign_result cli_undrain(struct cli_state *r);
enum callsign_result cli_pause(struct cli_state *r);
enum callsign_result cli_resume(struct cli_state *r);
/* Names the pauses of an environment that is about to be removed. Returns false if the cluster is
 * unavailable, so that the command does not wait for it twice. */
bool cli_mention_pauses(struct cli_state *r);
enum callsign_result cli_forget(struct cli_state *r);
/* Prints the holders in a response of /api/history, and how far back they reach. */
void cli_print_holders(FILE *out, const struct json_doc *doc);
/* Prints its moves, pauses and resumes, if it has any. */
void cli_print_operations(FILE *out, const struct json_doc *doc);

enum callsign_result cli_batch(struct cli_state *r);
enum callsign_result cli_remove_names(struct cli_state *r);

enum callsign_result cli_lead(struct cli_state *r);

/* Puts the lock of `callsign run` into the environment of its command. Returns false and sets errno
 * if that fails. */
bool cli_export_lock(const struct options *o);
/* Returns the guard that a change of a value in `env_id` has without --if-held: that lock, if the
 * change goes to its cluster and environment. Otherwise, and with --unguarded, its name is NULL. */
struct callsign_op cli_default_guard(const struct options *o, uint64_t env_id);
/* Finds the guard for r->o->values_env_id, whose name may be NULL. Returns false and sets r->answer
 * if --if-held finds no lock. */
bool cli_find_guard(struct cli_state *r, struct callsign_op *ret_guard);
/* If a default guard has caused the refusal in r->answer, adds the option that turns it off. */
void cli_explain_guard(struct cli_state *r);

/* Call these if a job lacks a value, or all values with a prefix (NULL for any). They warn if
 * r->o->other_env_id has one, and leave r->answer unchanged. */
void cli_warn_of_hidden_value(const struct cli_state *r, const char *key);
void cli_warn_of_hidden_prefix(const struct cli_state *r, const char *prefix);

/* Prepares access to whole keys with a prefix (NULL for any). Call whole_fini() afterwards. */
void cli_init_whole(struct cli_state *r, const char *prefix, struct whole *ret_whole);

enum callsign_result cli_value_get(struct cli_state *r);
enum callsign_result cli_value_set(struct cli_state *r);
enum callsign_result cli_value_remove(struct cli_state *r);
enum callsign_result cli_value_list(struct cli_state *r);
enum callsign_result cli_value_export(struct cli_state *r);
enum callsign_result cli_value_import(struct cli_state *r);
/* Prints a number of values as the result of a command. `what` is a word such as "removed". */
void cli_print_value_count(const struct cli_state *r, const char *what, uint64_t count);

enum callsign_result cli_service_list(struct cli_state *r);

enum callsign_result cli_group_join(struct cli_state *r);
enum callsign_result cli_group_leave(struct cli_state *r);
enum callsign_result cli_group_list(struct cli_state *r);
enum callsign_result cli_group_watch(struct cli_state *r);

enum callsign_result cli_env_list(struct cli_state *r);
enum callsign_result cli_env_remove(struct cli_state *r);
enum callsign_result cli_list_unleased(struct cli_state *r);

enum callsign_result cli_node_list(struct cli_state *r);
enum callsign_result cli_node_up(struct cli_state *r);
enum callsign_result cli_node_keep(struct cli_state *r);
enum callsign_result cli_node_down(struct cli_state *r);
enum callsign_result cli_node_sweep(struct cli_state *r);

enum callsign_result cli_status(struct cli_state *r);
enum callsign_result cli_health(struct cli_state *r);
enum callsign_result cli_lock_health(struct cli_state *r);
enum callsign_result cli_top(struct cli_state *r);
enum callsign_result cli_doctor(struct cli_state *r);
enum callsign_result cli_version(struct cli_state *r);
enum callsign_result cli_member_list(struct cli_state *r);
enum callsign_result cli_member_add(struct cli_state *r);
enum callsign_result cli_member_remove(struct cli_state *r);
enum callsign_result cli_member_lead(struct cli_state *r);
enum callsign_result cli_member_invite(struct cli_state *r);
enum callsign_result cli_invitation_list(struct cli_state *r);
enum callsign_result cli_invitation_revoke(struct cli_state *r);
enum callsign_result cli_token_create(struct cli_state *r);
enum callsign_result cli_token_list(struct cli_state *r);
enum callsign_result cli_token_revoke(struct cli_state *r);
enum callsign_result cli_ca_status(struct cli_state *r);
enum callsign_result cli_ca_rotate(struct cli_state *r);
enum callsign_result cli_ca_update(struct cli_state *r);
enum callsign_result cli_snapshot_save(struct cli_state *r);
enum callsign_result cli_snapshot_restore(struct cli_state *r);
enum callsign_result cli_snapshot_inspect(struct cli_state *r);

struct restore_terms {
    const char *path; /* a backup, a directory with some, or "-" */
    bool replace;
    const char *key;              /* the idempotency key; NULL: a new one */
    bool (*may_send)(void *data); /* asked before each attempt; may be NULL */
    void *data;
};

/* Finds the backup to restore in a directory of `save --keep`. Returns false after it has printed a
 * failure. */
bool cli_choose_backup(struct cli_state *r, const char *directory, char *ret_path, size_t size);
/* Restores a backup, and prints the result. */
enum callsign_result cli_restore_file(struct cli_state *r, const struct restore_terms *how);

enum callsign_result cli_kubernetes_publish(struct cli_state *r);
enum callsign_result cli_kubernetes_restore(struct cli_state *r);

#endif
