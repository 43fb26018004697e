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

/* A move or a pause. A number that is not known is 0. */
struct handover {
    struct handover *next;
    uint64_t env_id;
    char name[CALLSIGN_NAME_MAX + 1];
    uint64_t token; /* of the holder that has to stop */
    char from[CLI_HOST_BYTES];
    uint64_t node_id;
    bool has_choice;
    uint64_t chosen_node_id;
    bool is_pending; /* the cluster has accepted it, and its end was not seen yet */
    /* The holder afterwards. */
    bool is_granted;   /* it has got the lock, so --wait no longer applies */
    bool is_unchanged; /* it is the former one, which was on the wanted host */
    bool is_missed;    /* the request had no effect, because the former one had restarted */
    bool is_unproven;  /* the cluster does not record whether it works */
    bool has_worked;
    uint64_t silent_ms; /* at the last poll, if its lease was renewed since the grant */
    uint64_t new_token;
    uint64_t new_node_id;
    char to[CLI_HOST_BYTES];
    bool has_gap;
    bool is_gap_since_request;
    uint64_t gap_ms;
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

extern const char handover_needs_upgrade[];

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
/* Polls at least once, and through outages. If `h` stays pending, the result is unknown.
 * After the grant, `until_ms` only ends the wait for a cluster that cannot be read. */
void handover_await(struct cli_state *r, struct handover *h, uint64_t until_ms,
                    handover_judge_cb has_ended);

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
