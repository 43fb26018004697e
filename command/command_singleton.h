/*
 * command_singleton.h - reads and describes the items of /api/singletons.
 *
 * Threads: one. Memory: that of a response.
 */
#ifndef CALLSIGN_COMMAND_SINGLETON_H
#define CALLSIGN_COMMAND_SINGLETON_H

#include "command/command_state.h"

enum {
    COMMAND_HOST_BYTES = 257,
    COMMAND_GAP_BYTES = 64,
    COMMAND_PAUSE_BYTES = 512,
};

/* Stands for the author of a pause that was requested without a token. */
#define COMMAND_UNNAMED_AUTHOR "an operator"

/* Reads one singleton, and returns its item. Returns JSON_DOC_NONE if the name is none, or if
 * r->answer is a failure. Always call command_free_body() afterwards. */
unsigned command_fetch_singleton(struct command_state *r, uint64_t env_id, const char *name,
                                 struct command_body *ret_body);
/* Reads the singletons that r->o selects by name (for ps, a prefix), environment and host. */
enum callsign_result command_fetch_singletons(struct command_state *r, command_page_cb take);

/* Names the host of a holder or standby, or else its node. Gives "" for JSON_DOC_NONE. */
void command_read_host(const struct json_doc *doc, unsigned process,
                       char ret_host[COMMAND_HOST_BYTES]);
/* Appends the hosts of up to `count_max` standbys, and the number of the others. */
void command_put_standbys(struct text_buf *text, const struct json_doc *doc, unsigned item,
                          unsigned count_max);
/* Writes "paused by NAME since TIME: REASON". Returns false if the item has no pause. */
bool command_describe_pause(const struct json_doc *doc, unsigned item,
                            char ret_text[COMMAND_PAUSE_BYTES]);
/* A gap is an upper bound, so it is rounded up. */
void command_format_gap(uint64_t gap_ms, char ret_text[COMMAND_GAP_BYTES]);

#endif
