/* What the request of a watch may contain, and which events it selects. */
#include <string.h>

#include "client/c/call.h"
#include "client/c/watch.h"

enum { RESERVED_N = 1 };

bool watch_check(const struct callsign *c, const struct callsign_watch *wanted,
                 struct callsign_answer *answer)
{
    if (!call_check(c, answer, wanted->reserved, RESERVED_N)) {
        return false;
    }
    if (wanted->mark != 0 && !wanted->has_after) {
        (void)call_finish(answer, CALLSIGN_INVALID, "bad_request",
                          "a history mark needs the revision in `after`");
        return false;
    }
    if (wanted->name != NULL && wanted->prefix != NULL) {
        (void)call_finish(answer, CALLSIGN_INVALID, "bad_request",
                          "a watch takes a name or a prefix, not both");
        return false;
    }
    if (wanted->name != NULL) {
        return call_check_name(answer, wanted->name);
    }
    return wanted->prefix == NULL || wanted->prefix[0] == '\0' ||
           call_check_name(answer, wanted->prefix);
}

bool watch_accepts_name(const struct callsign_watch *wanted, uint64_t env_id, const char *name)
{
    if (env_id != wanted->env_id) {
        return false;
    }
    if (wanted->name != NULL) {
        return strcmp(name, wanted->name) == 0;
    }
    return wanted->prefix == NULL || strncmp(name, wanted->prefix, strlen(wanted->prefix)) == 0;
}

bool watch_knows(const struct callsign_watch *wanted, enum callsign_event_kind kind)
{
    if (kind == CALLSIGN_EVENT_SET || kind == CALLSIGN_EVENT_UNSET) {
        return wanted->with_values;
    }
    return kind <= CALLSIGN_EVENT_DISCONNECTED || kind <= wanted->last_event;
}
