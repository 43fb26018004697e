/*
 * cli_singleton.h - reads and describes the items of /api/singletons.
 *
 * Threads: one. Memory: that of a response.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_CLI_SINGLETON_H
#define CALLSIGN_COMMAND_SINGLETONS_CLI_SINGLETON_H

#include "command/cli_state.h"

enum {
    CLI_HOST_BYTES = 257,
    CLI_GAP_BYTES = 64,
    CLI_PAUSE_BYTES = 512,
};

/* The members `work` and `condition`. docs/api/singletons.md explains their values. */
enum cli_work {
    CLI_WORK_UNKNOWN,
    CLI_WORK_PENDING,
    CLI_WORK_WORKED,
    CLI_WORK_NONE,
};

enum cli_condition {
    CLI_CONDITION_UNKNOWN,
    CLI_CONDITION_FREE,
    CLI_CONDITION_DOWN,
    CLI_CONDITION_STARTING,
    CLI_CONDITION_RUNNING,
    CLI_CONDITION_HOLDING,
    CLI_CONDITION_STOPPING,
    CLI_CONDITION_PAUSED,
    CLI_CONDITION_REGISTERED,
};

/* Return what the replica has judged. JSON_DOC_NONE, and a value of a later release, give
 * "unknown". */
enum cli_work cli_read_work(const struct json_doc *doc, unsigned holder);
enum cli_condition cli_read_condition(const struct json_doc *doc, unsigned item);

/* Returns false, and sets r->answer, if a page of singletons comes from a replica that is too old
 * to judge them. Without its verdicts, a failed or paused singleton would look healthy. */
bool cli_check_singletons(struct cli_state *r, const struct json_doc *page);

/* Reads one singleton, and returns its item. Returns JSON_DOC_NONE if the name is none, or if
 * r->answer is a failure. Always call cli_free_body() afterwards. */
unsigned cli_fetch_singleton(struct cli_state *r, uint64_t env_id, const char *name,
                             struct cli_body *ret_body);
/* Reads the singletons that r->o selects by name (for ps, a prefix), environment and host. */
enum callsign_result cli_fetch_singletons(struct cli_state *r, cli_page_cb take);
/* Warns if a response of this age comes from a replica that has lost contact with its leader. */
void cli_warn_if_stale(uint64_t staleness_ms);

/* Names the host of a holder or standby, or else its node. Gives "" for JSON_DOC_NONE. */
void cli_read_host(const struct json_doc *doc, unsigned process, char ret_host[CLI_HOST_BYTES]);
/* Appends the hosts of up to `count_max` standbys, and the number of the others. The first one on
 * the host `wanted`, which may be NULL, is always named. */
void cli_put_standbys(struct text_buf *text, const struct json_doc *doc, unsigned item,
                      unsigned count_max, const char *wanted);
/* Writes "paused by NAME since TIME: REASON". Returns false if the item has no pause. */
bool cli_describe_pause(const struct json_doc *doc, unsigned item, char ret_text[CLI_PAUSE_BYTES]);
/* A gap is an upper bound, so it is rounded up. */
void cli_format_gap(uint64_t gap_ms, char ret_text[CLI_GAP_BYTES]);

#endif
