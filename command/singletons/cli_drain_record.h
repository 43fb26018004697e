/*
 * cli_drain_record.h - the requests for the drain that r->o->host and r->o->reason name.
 *
 * Each request returns false if it fails, and leaves the reason in r->answer. After the first
 * change, SIGHUP, SIGINT and SIGTERM print what is known of the drain before they end the process.
 *
 * Threads: one. Memory: that of a response.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_CLI_DRAIN_RECORD_H
#define CALLSIGN_COMMAND_SINGLETONS_CLI_DRAIN_RECORD_H

#include "command/singletons/cli_handover.h"

enum { DRAIN_RECORD_TEXT_BYTES = 640 };

enum drain_record_state {
    DRAIN_RECORD_ABSENT,
    DRAIN_RECORD_PRESENT,
    DRAIN_RECORD_UNKNOWN, /* a request that begins or ends it has had no response */
};

/* The drain as it was last seen. Begins zeroed. Times are those of the cluster. */
struct drain_record {
    enum drain_record_state state;
    bool lacks_majority; /* the cluster has none without this host, whatever is done */
    bool is_created;     /* by this process */
    int64_t since_ms;
    int64_t until_ms;
    uint64_t left_ms;
    unsigned others; /* the other drains of the host */
};

bool drain_record_read(struct cli_state *r, struct drain_record *d);
/* Begins the drain, or sets its end. Unless it is forced, the cluster checks its majority. */
bool drain_record_begin(struct cli_state *r, struct drain_record *d, uint64_t ttl_ms);
/* Sets its end. If it has ended, that succeeds, and the state becomes DRAIN_RECORD_ABSENT. */
bool drain_record_renew(struct cli_state *r, struct drain_record *d, uint64_t ttl_ms);
/* The same with the check of drain_record_begin(). */
bool drain_record_confirm(struct cli_state *r, struct drain_record *d, uint64_t ttl_ms);
/* Whether r->answer is the refusal of that check. */
bool drain_record_risks_majority(const struct cli_state *r);
/* `ret_has_ended` says whether there was such a drain. */
bool drain_record_end(struct cli_state *r, struct drain_record *d, bool *ret_has_ended);

/* Says whether the host is drained, and until when. */
void drain_record_describe(const struct options *o, const struct drain_record *d,
                           char ret_text[DRAIN_RECORD_TEXT_BYTES]);
/* Begins an object with the outcome, the host and the reason. */
void drain_record_begin_json(struct text_buf *json, const struct options *o, const char *outcome);
/* Appends the member `until`. */
void drain_record_put_until(struct text_buf *json, const struct drain_record *d);

#endif
