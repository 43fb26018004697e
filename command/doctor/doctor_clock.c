/*
 * Finds wall clocks that differ.
 *
 * The header Date tells the clock of each replica that answers, in whole seconds. The clocks of the
 * other members are known from the links of these replicas.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "command/doctor/doctor.h"

enum {
    /* Clocks may differ by this much. The monitoring alert uses the same limit, which is well above
     * the error of the measurement. */
    TOLERANCE_S = 5,
    READINGS_MAX = DOCTOR_LOOKS_MAX + CALLSIGN_MEMBERS_MAX,
};

/* The clock of one replica. */
struct clock_reading {
    uint64_t id;
    const char *place; /* the borrowed address of the replica, for doctor_add_job() */
    int64_t ahead_s;   /* how far the clock is ahead of that of this machine */
};

struct clock_readings {
    unsigned count;
    struct clock_reading at[READINGS_MAX];
};

/* Keeps the first reading of each id: several endpoints may lead to one replica. */
static void add_reading(struct clock_readings *all, struct clock_reading reading)
{
    for (unsigned i = 0; i < all->count; i++) {
        if (all->at[i].id == reading.id) {
            return;
        }
    }
    if (all->count < READINGS_MAX) {
        all->at[all->count++] = reading;
    }
}

static void add_members(struct clock_readings *all, const struct doctor_look *l)
{
    for (unsigned i = 0; i < l->first.cluster.members_count; i++) {
        const struct callsign_member *m = &l->first.cluster.members[i];
        const struct doctor_offset *offset = &l->first.clocks[i];

        if (offset->known) {
            add_reading(all, (struct clock_reading){m->id, m->peer_address,
                                                    l->clock.seconds + offset->seconds});
        }
    }
}

static void collect_readings(const struct doctor *d, struct clock_readings *ret_all)
{
    const struct doctor_look *end = d->looks + d->looks_count;

    ret_all->count = 0;
    for (const struct doctor_look *l = d->looks; l < end; l++) {
        if (l->clock.known) {
            add_reading(ret_all, (struct clock_reading){l->id, l->url, l->clock.seconds});
        }
    }
    for (const struct doctor_look *l = d->looks; l < end; l++) {
        if (l->clock.known && l->first.known) {
            add_members(ret_all, l);
        }
    }
}

static bool agree(int64_t a_s, int64_t b_s)
{
    return llabs(a_s - b_s) <= TOLERANCE_S;
}

static unsigned count_agreeing(const struct clock_readings *all, const struct clock_reading *r)
{
    unsigned count = 0;

    for (unsigned i = 0; i < all->count; i++) {
        if (agree(all->at[i].ahead_s, r->ahead_s)) {
            count++;
        }
    }
    return count;
}

/* The clock that most replicas agree with; among equals, the one closest to this machine. */
static const struct clock_reading *find_usual(const struct clock_readings *all)
{
    const struct clock_reading *usual = &all->at[0];

    for (const struct clock_reading *r = all->at; r < all->at + all->count; r++) {
        const unsigned count = count_agreeing(all, r);
        const unsigned most = count_agreeing(all, usual);
        const bool is_closer = llabs(r->ahead_s) < llabs(usual->ahead_s);

        if (count > most || (count == most && is_closer)) {
            usual = r;
        }
    }
    return usual;
}

/* Adds, for example, "3 days ahead of". */
static void add_difference(char text[DOCTOR_TEXT_MAX], int64_t ahead_s)
{
    static const struct {
        long long seconds;
        const char *name;
    } units[] = {{86400, "days"}, {3600, "hours"}, {60, "minutes"}, {1, "seconds"}};
    const long long amount_s = llabs(ahead_s);
    size_t i = 0;

    while (units[i].seconds > 1 && amount_s < 2 * units[i].seconds) {
        i++;
    }
    doctor_add(text, "%lld %s %s", (amount_s + units[i].seconds / 2) / units[i].seconds,
               units[i].name, ahead_s > 0 ? "ahead of" : "behind");
}

/* Adds "that of replica 1", or "those of replicas 1, 2". */
static void add_usual(char text[DOCTOR_TEXT_MAX], const struct clock_readings *all,
                      const struct clock_reading *usual)
{
    const char *before = count_agreeing(all, usual) > 1 ? " those of replicas" : " that of replica";

    for (unsigned i = 0; i < all->count; i++) {
        if (agree(all->at[i].ahead_s, usual->ahead_s)) {
            doctor_add(text, "%s %" PRIu64, before, all->at[i].id);
            before = ",";
        }
    }
}

static void judge_replica_clock(struct doctor *d, const struct clock_readings *all,
                                const struct clock_reading *r, const struct clock_reading *usual)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_WARNING, "clock_differs");

    doctor_say(f->what, "the clock of replica %" PRIu64 " (%s) is ", r->id, r->place);
    add_difference(f->what, r->ahead_s - usual->ahead_s);
    add_usual(f->what, all, usual);
    doctor_say(f->why, "the clocks are not synchronized; tokens, invitations and certificates "
                       "depend on the time, and its log has wrong times");
    doctor_say(f->advice, "synchronize the clocks, for example with timedatectl set-ntp true; its "
                          "time is shown by");
    doctor_add_job(d, f->command, DOCTOR_CLOCK, r->place);
}

static void judge_own_clock(struct doctor *d, const struct clock_readings *all,
                            const struct clock_reading *usual)
{
    struct doctor_finding *f = doctor_find(d, DOCTOR_NOTE, "own_clock_differs");

    doctor_say(f->what, "the clock of this machine is ");
    add_difference(f->what, -usual->ahead_s);
    add_usual(f->what, all, usual);
    doctor_say(f->why, "one side has the wrong time; clients on this machine may refuse valid "
                       "certificates");
    doctor_say(f->advice, "synchronize the clocks, for example with timedatectl set-ntp true; both "
                          "times are shown by");
    doctor_say(f->command, "date -u");
    doctor_add_job(d, f->command, DOCTOR_CLOCK, usual->place);
}

void doctor_judge_clocks(struct doctor *d)
{
    struct clock_readings all;
    const struct clock_reading *usual;

    collect_readings(d, &all);
    if (all.count == 0) {
        return;
    }
    usual = find_usual(&all);
    for (unsigned i = 0; i < all.count; i++) {
        if (!agree(all.at[i].ahead_s, usual->ahead_s)) {
            judge_replica_clock(d, &all, &all.at[i], usual);
        }
    }
    if (!agree(usual->ahead_s, 0)) {
        judge_own_clock(d, &all, usual);
    }
}
