/*
 * cli_handover.h - what move, pause and resume share: the request, and the wait for its end.
 *
 * The cluster responds as soon as it has asked the holder to stop, and the command then polls the
 * singleton. From then on, a failure to see the end is an unknown outcome: the operation continues.
 *
 * Threads: one. Memory: that of a response.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_CLI_HANDOVER_H
#define CALLSIGN_COMMAND_SINGLETONS_CLI_HANDOVER_H

#include "command/singletons/cli_singleton.h"

enum {
    HANDOVER_TEXT_MAX = 32 << 10,
    HANDOVER_PAGE_ITEMS = 64,
    HANDOVER_POLL_MS = 250, /* the longest time between two polls */
};

/* A move or a pause. */
struct handover {
    uint64_t env_id;
    char name[CALLSIGN_NAME_MAX + 1];
    uint64_t token; /* of the holder that has to stop, or 0 */
};

/* The pauses between the polls of one wait. */
struct handover_pace {
    uint64_t notice_ms; /* when the wait is next explained */
    uint32_t delay_ms;
};

/* The optional members of a request. */
struct handover_terms {
    const char *to;
    const char *reason;
    bool is_elsewhere;
    bool is_exclusive;
};

/* Returns whether the operation has ended. If it has ended badly, sets r->answer. */
typedef bool (*handover_judge_cb)(struct cli_state *r, struct handover *h,
                                  const struct json_doc *doc, unsigned item);

/* Prepares an operation on r->o->name. Returns false and sets r->answer if that is invalid. */
bool handover_begin(struct cli_state *r, struct handover *ret_handover);
/* Sends the request. Returns false if it fails. Always call cli_free_body() afterwards. */
bool handover_send(struct cli_state *r, const struct handover *h, const char *path,
                   const struct handover_terms *terms, struct cli_body *ret_body);
/* Reads the recorded holders of a name. It is used like cli_fetch(). */
bool handover_fetch_history(struct cli_state *r, uint64_t env_id, const char *name,
                            struct cli_body *ret_body);
/* Sets r->answer to a refusal. */
void handover_refuse(struct cli_state *r, const char *code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Returns the end of a --wait that begins now, or UINT64_MAX. */
uint64_t handover_deadline(const struct options *o);
/* Waits for the holder to stop. Polls at least once, and through outages. If `has_ended` never
 * says so, the result is unknown. */
void handover_await(struct cli_state *r, struct handover *h, uint64_t until_ms,
                    handover_judge_cb has_ended);

void handover_pace_init(struct handover_pace *pace);
/* Sleeps until the next poll. From time to time, it says why the command waits. */
void handover_pace_sleep(struct handover_pace *pace, const struct handover *h, const char *why);
/* Says that the poll has failed with r->answer. */
void handover_describe_outage(const struct cli_state *r, char ret_why[CALLSIGN_MESSAGE_MAX]);

bool handover_in_state(const struct json_doc *doc, unsigned item, const char *wanted);

/* Returns the name, and any other environment than the command's. Valid until the next call. */
const char *handover_label(const struct cli_state *r, const struct handover *h);
/* Begins an object with the name and the environment. */
void handover_begin_json(struct text_buf *json, const struct handover *h);
/* Appends `key` and the string, unless that is NULL. */
void handover_put_given(struct text_buf *json, const char *key, const char *value);
/* Ends, prints and frees the object. */
void handover_print_json(struct text_buf *json);

#endif
