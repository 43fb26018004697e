/*
 * drill_internal.h - the state of a drill, shared by its files.
 *
 * Invariants
 *   1. The first verdict stays. After it, all waits and faults return immediately, so a scene is
 *      written as a list of steps without error handling.
 *   2. Lines count only if their name was seen in the registry. Ordinary output such as "will try
 *      again 3" therefore causes no alarm.
 *
 * Threads: the main thread of the supervisor. Memory: up to DRILL_NAMES_MAX judges (judge.h).
 */
#ifndef CALLSIGN_COMMAND_DRILL_DRILL_INTERNAL_H
#define CALLSIGN_COMMAND_DRILL_DRILL_INTERNAL_H

#include "command/drill/judge.h"
#include "command/drill/warden.h"
#include "command/sandbox/proxy.h"
#include "command/sandbox/sandbox_state.h"

enum {
    DRILL_REPLICAS = 3,
    DRILL_INSTANCES = JUDGE_INSTANCES,
    DRILL_ANY = DRILL_INSTANCES,    /* instead of an instance: either one, or an unknown one */
    DRILL_FAULTS = DRILL_INSTANCES, /* the lane after those of the instances */
    DRILL_SCENES_MAX = 64,
    DRILL_NAMES_MAX = 1024,
    DRILL_EVENTS_MAX = 2048,
    DRILL_GAPS_MAX = 32,
    DRILL_TEXT_MAX = 256,
    DRILL_LINE_MAX = 4096, /* of a longer line, at least the last half of this is examined */
    DRILL_TAIL_LINES = 8,
};

enum drill_verdict { DRILL_RUNNING, DRILL_PASSED, DRILL_FAILED, DRILL_NO_VERDICT };

struct drill;

struct drill_scene {
    const char *name, *help;
    void (*play)(struct drill *d);
};

struct drill_options {
    struct sandbox_options sandbox;
    const struct drill_scene *scenes[DRILL_SCENES_MAX];
    unsigned scenes_count;
    uint64_t repeat, env_id;
    uint32_t timeout_ms;
    uint32_t within_ms; /* 0 to derive it from the lease */
    const char *lock;   /* NULL to find it */
    bool restarts, json, is_strict, is_verbose;
    char **words;               /* all arguments, followed by NULL */
    int scenes_from, scenes_to; /* those of --scenes; the second index is excluded */
};

struct drill_instance {
    struct warden warden;
    bool is_wanted; /* it was started, and not told to stop */
    bool is_frozen;
    bool may_lose_lines;    /* they may be waiting in a child that is or was frozen */
    uint64_t blocked_round; /* see struct judge_line */
    uint64_t lost_writes;   /* those of its group in the last round */
    uint64_t port_error_ms; /* when it last printed that an address is in use; 0 after `work` */
    uint64_t started_ms;
    uint64_t read_ms;     /* all that it had printed before this time has been read */
    uint64_t connections; /* those of its group before its start */
    char line[DRILL_LINE_MAX + 1];
    size_t line_len;
    char tail[DRILL_TAIL_LINES][DRILL_TEXT_MAX]; /* a ring of its last lines */
    uint64_t lines;
};

struct drill_name {
    char name[CALLSIGN_NAME_MAX + 1];
    bool is_registered; /* it was seen in the registry */
    bool needs_lookup;
    struct judge_line sees[DRILL_INSTANCES]; /* the last one since the instance was started */
    struct judge judge;
};

/* The entry of the lock, at its last lookup. */
struct drill_entry {
    uint64_t token; /* 0 if the name is free */
    uint64_t node_id;
    unsigned instance;
    uint64_t seen_ms;    /* when that lookup began */
    uint64_t held_ms;    /* a time at which the instance already had this token */
    uint64_t renewed_ms; /* when the instance last renewed the lease */
};

struct drill_holder {
    unsigned instance;
    uint64_t token;
};

struct drill_event {
    uint64_t at_ms;
    unsigned order, lane;
    char text[DRILL_TEXT_MAX];
};

struct drill {
    struct drill_options o;
    struct sandbox *s;
    struct drill_instance instances[DRILL_INSTANCES];
    struct drill_name *names[DRILL_NAMES_MAX];
    unsigned names_count, next_lookup;
    struct drill_name *lock; /* the name whose recovery is judged, or NULL */
    bool is_lock_guessed;    /* nothing has shown yet that both instances want it */
    bool has_no_queue;       /* the standby does not wait with a ticket */
    struct drill_entry entry;
    struct drill_holder holder; /* the last one that worked steadily */
    uint32_t ttl_ms;            /* the longest lease of a holder */

    unsigned scene;     /* an index of o.scenes */
    bool is_outage;     /* the cluster is not expected to respond */
    bool is_round_slow; /* the machine may have frozen the instances too */
    uint64_t began_ms, round, round_ms, observed_ms;
    uint64_t lossy_round;                   /* see struct judge_line */
    uint64_t write_rounds[DRILL_INSTANCES]; /* see struct judge_line */
    uint64_t expected_ms;                   /* when the last drill_expect() began */
    uint64_t starved_ms; /* for how long the machine or the cluster was too slow since then */

    enum drill_verdict verdict;
    struct judge_finding finding;     /* without a verdict, only its message is set */
    const struct drill_name *accused; /* the name in the lines of the finding */
    struct drill_event events[DRILL_EVENTS_MAX];
    unsigned events_count;
    char gaps[DRILL_GAPS_MAX][DRILL_TEXT_MAX]; /* what was not judged */
    unsigned gaps_count;
};

/* drill_scenes.c */

/* In their default order; the first is "start". The name of the last entry is NULL. */
extern const struct drill_scene drill_scenes[];

/* Plays the chosen scenes, and sets the verdict. */
void drill_play(struct drill *d);

/* drill_wait.c */

typedef bool (*drill_condition_cb)(struct drill *d, const void *data);

/* Follows the instances and the registry until the condition holds. Returns false if it does not
 * after `ms`, or if there is a verdict. */
bool drill_until(struct drill *d, drill_condition_cb holds, const void *data, uint64_t ms);
void drill_pass_time(struct drill *d, uint64_t ms);
/* Waits for a recovery like drill_until(), for the time of --within. It also measures whether the
 * machine is too slow. */
bool drill_expect(struct drill *d, drill_condition_cb holds, const void *data);
uint64_t drill_within_ms(const struct drill *d);
/* Whether the machine was too slow for much of the time since the last drill_expect() began. */
bool drill_was_starved(const struct drill *d);
/* Sets the verdict for the first finding about a registered name. */
void drill_take_findings(struct drill *d);
/* Sets the verdict: failed, or none if a starved machine can explain it. */
void drill_fail(struct drill *d, enum judge_rule rule, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Sets the verdict as drill_fail() does, for a finding with its own proof from `name`. */
void drill_convict(struct drill *d, const struct drill_name *name,
                   const struct judge_finding *finding);
void drill_give_up(struct drill *d, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* drill_instances.c */

/* Kills what is left of an instance, and starts it. */
void drill_start(struct drill *d, unsigned instance);
/* See warden_signal(). */
void drill_signal(struct drill *d, unsigned instance, int number);
/* Freezes all processes of an instance but the first. From then on, that process may exit.
 * Sets `may_lose_lines`, which the next start clears. */
void drill_freeze_others(struct drill *d, unsigned instance);
/* Kills only the first process of an instance. The others continue, even if they were frozen. */
void drill_kill_first(struct drill *d, unsigned instance);
/* Reads everything that the instance had printed before the call, and handles its exit. */
void drill_follow(struct drill *d, unsigned instance);
/* Gives up if an instance has found its port in use, shortly before `since_ms` or later. Call it
 * before a verdict that this would explain. */
void drill_check_ports(struct drill *d, uint64_t since_ms);
struct proxy_group drill_group(const struct drill *d, unsigned instance);

/* drill_holder.c */

/* Finds or adds a name. Returns NULL if there are too many. */
struct drill_name *drill_enter_name(struct drill *d, const char *name);
/* Looks the lock up, and some of the names in new lines. */
void drill_observe(struct drill *d);
/* Fails if the instance has removed the lock from the other one since the last call. */
void drill_check_removals(struct drill *d, unsigned instance);
/* Waits until an instance holds a lock, and sets d->lock. Returns false if none does. */
bool drill_find_lock(struct drill *d);
/* Whether `instance` has worked as the holder after `since_ms`. If so, sets d->holder. */
bool drill_has_worked(struct drill *d, unsigned instance, uint64_t since_ms);
/* Waits for a holder that works, and sets d->holder. It must be `instance`, unless that is
 * DRILL_ANY, and have at least `token_min`. */
void drill_await_holder(struct drill *d, unsigned instance, uint64_t token_min);
/* Waits until the registry shows a higher token in d->entry, and not until its holder works. */
void drill_await_grant(struct drill *d, uint64_t old_token);
/* Gives the standby time to queue for the lock. */
void drill_await_standby(struct drill *d);

/* drill_report.c */

/* Adds an event to a lane of the timeline. */
void drill_note(struct drill *d, unsigned lane, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Adds a sentence to the list of what was not judged, unless it is there. */
void drill_note_gap(struct drill *d, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Whether the lines for the lock have shown an overlap, or could have. */
bool drill_has_judged_overlap(const struct drill *d);
/* Prints the report, and returns the exit status. */
int drill_report(struct drill *d);

#endif
