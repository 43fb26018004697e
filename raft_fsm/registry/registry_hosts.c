#include "raft_fsm/registry/registry_hosts.h"

#include <sys/param.h>

#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_singletons.h"

/* A host is known for as long as the record of its job is kept. */
static const uint64_t known_ms = SINGLETONS_DECLARED_DAYS * 24ULL * 60 * 60 * 1000;

void registry_hosts_note_acquire(struct registry *r, uint64_t node_id, enum singleton_kind role)
{
    struct singleton_place place;

    if (!registry_has(r, FEATURE_KNOWN_HOSTS)) {
        return;
    }
    place = registry_recording_place(r, node_id);
    if (place.is_declared || role != SINGLETON_NO_KIND) {
        (void)hosts_see(&r->hosts, place.host, r->recording.time_ms, r->log_time_ms);
    }
}

/* Whether the session has a ticket to which a drain applies, or would apply if it waited. */
static bool has_singleton_ticket(const struct lock_session *s, bool is_declared)
{
    for (const struct list *at = s->tickets.next; at != &s->tickets; at = at->next) {
        const struct lock *l = LIST_ENTRY(at, struct lock, record.link);

        if (!lock_is_plain(l) && (is_declared || l->traits.role != SINGLETON_NO_KIND)) {
            return true;
        }
    }
    return false;
}

/* Sees the hosts that wait or hold. Beyond HOSTS_MAX, they would only replace each other. */
static void see_present_hosts(const struct registry *r, struct hosts *t, uint64_t seen_ms,
                              uint64_t used_ms)
{
    unsigned seen = 0;

    for (unsigned i = 0; i < r->locks->sessions_count && seen < HOSTS_MAX; i++) {
        const struct lock_session *s = r->locks->sessions[i];
        struct singleton_place place;

        if (s->terms.state != LOCK_SESSION_LIVE) {
            continue;
        }
        place = registry_recording_place(r, s->terms.node_id);
        if (has_singleton_ticket(s, place.is_declared) &&
            hosts_see(t, place.host, seen_ms, used_ms)) {
            seen++;
        }
    }
}

struct hosts registry_hosts_list(const struct registry *r, uint64_t now_ms)
{
    struct hosts known = {.count = 0};

    for (unsigned i = 0; i < r->hosts.count; i++) {
        const struct known_host *h = &r->hosts.at[i];

        if (r->log_time_ms - h->used_ms < known_ms) {
            (void)hosts_see(&known, hosts_name_of(h), h->seen_ms, h->used_ms);
        }
    }
    see_present_hosts(r, &known, now_ms, UINT64_MAX);
    return known;
}

struct host_lookup {
    struct singleton_text name;
    uint64_t now_ms;
    uint64_t seen_ms; /* 0 until the host is found */
};

static bool on_record_searched(void *data, const struct record *record)
{
    struct host_lookup *lookup = data;
    const struct singleton *s = singletons_of_record(record);

    for (unsigned i = 0; i < s->head.count; i++) {
        const struct singleton_holder h = singletons_holder(s, i);
        const uint64_t seen_ms = h.end_ms != 0 ? h.end_ms : lookup->now_ms;

        if (singleton_text_equals(h.host, lookup->name)) {
            lookup->seen_ms = MAX(lookup->seen_ms, seen_ms);
        }
    }
    return true;
}

struct hosts registry_hosts_find(const struct registry *r, struct singleton_text name,
                                 uint64_t now_ms)
{
    struct host_lookup lookup = {.name = name, .now_ms = now_ms};
    struct hosts listed = registry_hosts_list(r, now_ms);
    struct hosts found = {.count = 0};

    for (unsigned i = 0; i < listed.count; i++) {
        if (singleton_text_equals(hosts_name_of(&listed.at[i]), name)) {
            lookup.seen_ms = listed.at[i].seen_ms;
        }
    }
    hosts_fini(&listed);
    if (lookup.seen_ms == 0) {
        registry_tree_walk(r->singletons.tree.root, NULL, on_record_searched, &lookup);
    }
    if (lookup.seen_ms != 0) {
        (void)hosts_see(&found, name, lookup.seen_ms, 0);
    }
    return found;
}

/* Stops at a full table, because replacing a host for each holder could take seconds. */
static bool on_record_adopted(void *data, const struct record *record)
{
    struct registry *r = data;
    const struct singleton *s = singletons_of_record(record);

    if (!s->head.is_declared) {
        return true;
    }
    for (unsigned i = 0; i < s->head.count && r->hosts.count < HOSTS_MAX; i++) {
        (void)hosts_see(&r->hosts, singletons_holder(s, i).host, r->recording.time_ms,
                        r->log_time_ms);
    }
    return r->hosts.count < HOSTS_MAX;
}

void registry_hosts_adopt_all(struct registry *r)
{
    see_present_hosts(r, &r->hosts, r->recording.time_ms, r->log_time_ms);
    registry_tree_walk(r->singletons.tree.root, NULL, on_record_adopted, r);
}
