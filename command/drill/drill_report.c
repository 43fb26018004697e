/*
 * The report of a drill, as text or JSON: the timeline, what was not judged, and the verdict.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "client/c/text.h"
#include "command/drill/drill_internal.h"

enum { LANE_COLUMNS = 23, STRING_BYTES_MAX = 16 << 20, UNKNOWN_NAMES_MAX = 3 };

static const struct {
    const char *name, *cause;
} rules[] = {
    [JUDGE_OVERLAP] = {"overlap",
                       "The work continues without the lock: that is released during a step, or "
                       "its lease is counted from a response. Or the system that the work "
                       "changes does not refuse an old fencing token. Even a fenced step must end "
                       "before the successor begins."},
    [JUDGE_ZOMBIE] = {"zombie", "The work does not check the lock before each step, or the lock "
                                "is released before the work has stopped."},
    [JUDGE_POSITION] = {"position",
                        "The lock does not guard the checkpoint, an error is taken for \"not "
                        "found\", a write with an unknown outcome is done again, or a "
                        "second worker runs. If steps may be repeated, give --repeat."},
    [JUDGE_STALL] = {"stall", "After a loss or an error, the program does not release the lock "
                              "and compete again. Or it uses only one endpoint, or no timeout."},
    [JUDGE_VIEW] = {"view", "A watch ends at an error, or is resumed without reading the "
                            "current holder."},
    [JUDGE_EXIT] = {"exit", "An outage or a lost lock is not handled. If a supervisor restarts "
                            "the program, give --restart. If it has a port, choose that by "
                            "CALLSIGN_INSTANCE."},
    [JUDGE_STOP] = {"stop", "No handler for SIGTERM waits for the last step and then releases the "
                            "lock, or a wrapper such as a shell does not pass the signal on."},
    [JUDGE_REMOVAL] = {"removal", "A former holder cleans up by removing the name without a "
                                  "condition. Release the lock instead, or make the removal "
                                  "depend on the holder's own token."},
    [JUDGE_ORPHAN] = {"orphan", "A child process renews the lease, and does not exit when its "
                                "parent dies. Renew the lease in the process that works, or let "
                                "the child exit when a pipe from its parent is closed."},
};

/* --- Recording ---------------------------------------------------------------------- */

/* Returns the text of the new event, or NULL if there are too many. */
static char *add_event(struct drill *d, unsigned lane, uint64_t at_ms)
{
    struct drill_event *event = d->events + d->events_count;

    if (d->events_count == DRILL_EVENTS_MAX) {
        return NULL;
    }
    *event = (struct drill_event){.at_ms = at_ms, .order = d->events_count, .lane = lane};
    d->events_count++;
    return event->text;
}

void drill_note(struct drill *d, unsigned lane, const char *format, ...)
{
    va_list args;
    char *text;

    if (d->verdict != DRILL_RUNNING) {
        return;
    }
    text = add_event(d, lane, clock_now_ms());
    if (text != NULL) {
        va_start(args, format);
        (void)vsnprintf(text, DRILL_TEXT_MAX, format, args);
        va_end(args);
    }
}

void drill_note_gap(struct drill *d, const char *format, ...)
{
    va_list args;

    if (d->gaps_count == DRILL_GAPS_MAX) {
        return;
    }
    va_start(args, format);
    (void)vsnprintf(d->gaps[d->gaps_count], DRILL_TEXT_MAX, format, args);
    va_end(args);
    for (unsigned i = 0; i < d->gaps_count; i++) {
        if (strcmp(d->gaps[i], d->gaps[d->gaps_count]) == 0) {
            return;
        }
    }
    d->gaps_count++;
}

static void add_step(struct drill *d, const char *which, const struct judge_line *line)
{
    const char *verb = judge_verb_name(line->verb);
    char *text = add_event(d, line->instance, line->at_ms);

    if (text != NULL && line->position == JUDGE_NO_POSITION) {
        (void)snprintf(text, DRILL_TEXT_MAX, "%s %s", which, verb);
    } else if (text != NULL) {
        (void)snprintf(text, DRILL_TEXT_MAX, "%s %s at %" PRId64, which, verb, line->position);
    }
}

static int compare_events(const void *a, const void *b)
{
    const struct drill_event *x = a, *y = b;

    if (x->at_ms != y->at_ms) {
        return x->at_ms < y->at_ms ? -1 : 1;
    }
    return (int)x->order - (int)y->order;
}

/* Adds the first, the last and the late lines of each term of the lock. */
static void complete_timeline(struct drill *d, const struct judge *j)
{
    for (const struct judge_term *term = j->terms; term < j->terms + j->count; term++) {
        const bool ends_late = term->late_count > 0 && term->last_work.round >= term->late[0].round;

        if (term->steps > 0) {
            add_step(d, "first", &term->first_work);
        }
        if (term->steps > 1 && !ends_late) {
            add_step(d, "last", &term->last_work);
        }
        for (unsigned i = 0; i < term->late_count; i++) {
            add_step(d, "late", &term->late[i]);
        }
    }
    qsort(d->events, d->events_count, sizeof(d->events[0]), compare_events);
}

bool drill_has_judged_overlap(const struct drill *d)
{
    if (d->finding.rule == JUDGE_OVERLAP) {
        return true;
    }
    return d->lock != NULL && judge_has_handover(&d->lock->judge);
}

static void note_missing_lines(struct drill *d, const struct drill_name *lock)
{
    if (judge_newest(&lock->judge) == NULL) {
        drill_note_gap(d, "overlap, zombie, position, orphan, and whether a holder works: there "
                          "were no \"work\" lines for the lock");
    } else if (!lock->judge.has_positions) {
        drill_note_gap(d, "position: the \"work\" lines have none that rises");
    }
    if (judge_newest(&lock->judge) != NULL && !drill_has_judged_overlap(d)) {
        drill_note_gap(d, "overlap: only one instance has \"work\" lines");
    }
    if (lock->sees[0].round == 0 && lock->sees[1].round == 0) {
        drill_note_gap(d, "view: there were no \"sees\" lines for the lock");
    } else if (lock->sees[0].round == 0 || lock->sees[1].round == 0) {
        drill_note_gap(d, "view: only one instance has printed \"sees\" lines for the lock");
    }
}

static void note_omitted_scenes(struct drill *d)
{
    struct text_buf names;

    text_init(&names, DRILL_TEXT_MAX);
    for (const struct drill_scene *scene = drill_scenes; scene->name != NULL; scene++) {
        bool is_played = false;

        for (unsigned i = 0; i < d->o.scenes_count; i++) {
            is_played |= d->o.scenes[i] == scene;
        }
        if (!is_played) {
            text_put_string(&names, names.len > 0 ? ", " : "");
            text_put_string(&names, scene->name);
        }
    }
    if (names.len > 0) {
        drill_note_gap(d, "the scenes %s", text_string(&names));
    }
    text_fini(&names);
}

static void note_other_names(struct drill *d)
{
    unsigned unknown = 0;

    for (unsigned i = 0; i < d->names_count; i++) {
        const struct drill_name *name = d->names[i];

        if (name == d->lock || judge_newest(&name->judge) == NULL) {
            continue;
        }
        if (name->is_registered) {
            drill_note_gap(d, "the recovery of other locks");
        } else if (unknown < UNKNOWN_NAMES_MAX) {
            unknown++;
            drill_note_gap(d, "the lines for %.100s: environment %" PRIu64 " had no such name",
                           name->name, d->o.env_id);
        }
    }
}

/* --- Parts of both forms ------------------------------------------------------------ */

/* Prints a string that may have any bytes. Control characters appear as \xNN, also in JSON. */
static void print_string(const struct drill *d, const char *before, const char *string)
{
    struct text_buf visible, quoted;

    text_init(&visible, STRING_BYTES_MAX);
    text_init(&quoted, STRING_BYTES_MAX);
    text_put_visible(&visible, string);
    if (d->o.json) {
        text_put_json(&quoted, text_string(&visible));
        (void)printf("%s%s", before, text_string(&quoted));
    } else {
        (void)printf("%s%s\n", before, text_string(&visible));
    }
    text_fini(&quoted);
    text_fini(&visible);
}

static const char *comma_before(uint64_t index)
{
    return index > 0 ? "," : "";
}

static void print_event(const struct drill *d, unsigned index, unsigned lane, uint64_t at_ms,
                        const char *text)
{
    const char *name = lane == DRILL_FAULTS ? "faults" : judge_instance_name(lane);

    if (d->o.json) {
        (void)printf("%s{\"at_ms\":%" PRIu64 ",\"lane\":\"%s\"", comma_before(index),
                     at_ms - d->began_ms, name);
        print_string(d, ",\"text\":", text);
        (void)putchar('}');
    } else {
        (void)printf("%7.2f  %s", (double)(at_ms - d->began_ms) / 1000, name);
        print_string(d, "| ", text);
    }
}

static void print_proof(const struct drill *d)
{
    for (unsigned i = 0; i < d->finding.proof_count; i++) {
        const struct judge_line *line = &d->finding.proof[i];
        char text[DRILL_LINE_MAX];
        const int len = snprintf(text, sizeof(text), "%s %s %" PRIu64, judge_verb_name(line->verb),
                                 d->accused->name, line->token);

        if (line->position != JUDGE_NO_POSITION) {
            (void)snprintf(text + len, sizeof(text) - (size_t)len, " %" PRId64, line->position);
        }
        print_event(d, i, line->instance, line->at_ms, text);
    }
}

static void print_tail(const struct drill *d, unsigned instance)
{
    const struct drill_instance *in = &d->instances[instance];
    const uint64_t count = MIN(in->lines, (uint64_t)DRILL_TAIL_LINES);

    if (!d->o.json && count > 0) {
        (void)printf("\nThe last output of %s:\n", judge_instance_name(instance));
    }
    for (uint64_t i = 0; i < count; i++) {
        const char *line = in->tail[(in->lines - count + i) % DRILL_TAIL_LINES];

        print_string(d, d->o.json ? comma_before(i) : "  ", line);
    }
}

/* Prints the command that plays the scenes up to the one that failed, which may need the state that
 * the earlier ones have left. A shell must get the user's own words back, so the text has them
 * without escapes. */
static void print_command(const struct drill *d, const char *before)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                "0123456789+,-./:=@_";
    struct text_buf t;

    text_init(&t, STRING_BYTES_MAX);
    text_put_string(&t, "callsign sandbox drill --scenes ");
    for (unsigned i = 0; i <= d->scene; i++) {
        text_put_string(&t, comma_before(i));
        text_put_string(&t, d->o.scenes[i]->name);
    }
    for (int i = 1; d->o.words[i] != NULL; i++) {
        const char *word = d->o.words[i];

        if (i >= d->o.scenes_from && i < d->o.scenes_to) {
            continue;
        }
        text_put_string(&t, " ");
        if (word[0] != '\0' && word[strspn(word, plain)] == '\0') {
            text_put_string(&t, word);
        } else {
            sandbox_put_quoted(&t, word);
        }
    }
    if (d->o.json) {
        print_string(d, before, text_string(&t));
    } else {
        (void)printf("%s%s\n", before, text_string(&t));
    }
    text_fini(&t);
}

/* --- The two forms ------------------------------------------------------------------ */

static void print_json(const struct drill *d)
{
    static const char *const verdicts[] = {
        [DRILL_PASSED] = "passed", [DRILL_FAILED] = "failed", [DRILL_NO_VERDICT] = "none"};

    print_string(d, "{\"verdict\":", verdicts[d->verdict]);
    if (d->lock != NULL) {
        print_string(d, ",\"lock\":", d->lock->name);
    }
    if (d->verdict != DRILL_PASSED) {
        print_string(d, ",\"scene\":", d->o.scenes[d->scene]->name);
        print_string(d, ",\"message\":", d->finding.message);
    }
    if (d->verdict == DRILL_FAILED) {
        print_string(d, ",\"rule\":", rules[d->finding.rule].name);
        print_string(d, ",\"cause\":", rules[d->finding.rule].cause);
        print_command(d, ",\"repeat\":");
        (void)fputs(",\"proof\":[", stdout);
        print_proof(d);
        (void)putchar(']');
    }
    (void)printf(",\"overlap_judged\":%s", drill_has_judged_overlap(d) ? "true" : "false");
    (void)fputs(",\"not_judged\":[", stdout);
    for (unsigned i = 0; i < d->gaps_count; i++) {
        print_string(d, comma_before(i), d->gaps[i]);
    }
    (void)fputs("],\"timeline\":[", stdout);
    for (unsigned i = 0; i < d->events_count; i++) {
        print_event(d, i, d->events[i].lane, d->events[i].at_ms, d->events[i].text);
    }
    (void)fputs("],\"output\":{\"A\":[", stdout);
    print_tail(d, 0);
    (void)fputs("],\"B\":[", stdout);
    print_tail(d, 1);
    (void)fputs("]}}\n", stdout);
}

static void print_lanes(const struct drill *d)
{
    (void)printf("\nseconds  %-*s| %-*s| B\n", LANE_COLUMNS, "faults", LANE_COLUMNS, "A");
    for (const struct drill_event *e = d->events; e < d->events + d->events_count; e++) {
        const char *lanes[] = {"", "", ""};

        lanes[e->lane] = e->text;
        (void)printf("%7.2f  %-*s| %-*s|%s%s\n", (double)(e->at_ms - d->began_ms) / 1000,
                     LANE_COLUMNS, lanes[DRILL_FAULTS], LANE_COLUMNS, lanes[0],
                     e->lane == 1 ? " " : "", lanes[1]);
    }
    if (d->events_count == DRILL_EVENTS_MAX) {
        (void)printf("Only %d events are shown.\n", DRILL_EVENTS_MAX);
    }
}

static void print_failure(const struct drill *d)
{
    (void)printf("FAILED in scene %s: %s", d->o.scenes[d->scene]->name,
                 rules[d->finding.rule].name);
    print_string(d, ": ", d->finding.message);
    print_proof(d);
    if (d->lock != NULL && d->o.lock == NULL && d->finding.proof_count == 0) {
        print_string(d, "The lock, unless you give --lock: ", d->lock->name);
    }
    print_string(d, "Usual cause: ", rules[d->finding.rule].cause);
    print_command(d, "Repeat the scene: ");
}

static void print_pass(const struct drill *d)
{
    const char *judged = drill_has_judged_overlap(d) ? "judged" : "NOT judged";
    char text[DRILL_LINE_MAX];

    (void)snprintf(text, sizeof(text), "%s; overlap was %s", d->lock->name, judged);
    print_string(d, "PASSED with the lock ", text);
}

static void print_text(const struct drill *d)
{
    const bool shows_timeline = d->verdict != DRILL_PASSED || d->o.is_verbose;

    if (shows_timeline && d->events_count > 0) {
        print_lanes(d);
    }
    for (unsigned i = 0; d->verdict != DRILL_PASSED && i < DRILL_INSTANCES; i++) {
        print_tail(d, i);
    }
    (void)putchar('\n');
    for (unsigned i = 0; i < d->gaps_count; i++) {
        print_string(d, "Not judged: ", d->gaps[i]);
    }
    if (d->verdict == DRILL_FAILED) {
        print_failure(d);
    } else if (d->verdict == DRILL_PASSED && d->lock != NULL) {
        print_pass(d);
    } else {
        print_string(d, "NO VERDICT: ", d->finding.message);
    }
}

int drill_report(struct drill *d)
{
    if (d->lock != NULL) {
        complete_timeline(d, &d->lock->judge);
        note_missing_lines(d, d->lock);
    }
    note_other_names(d);
    if (d->verdict == DRILL_PASSED) {
        note_omitted_scenes(d);
    }
    if (d->o.json) {
        print_json(d);
    } else {
        print_text(d);
    }
    if (fflush(stdout) != 0 || ferror(stdout) != 0) {
        perror("callsign: cannot print the report");
        return SANDBOX_RUN_FAILED;
    }
    if (d->verdict == DRILL_NO_VERDICT) {
        return SANDBOX_RUN_FAILED;
    }
    return d->verdict == DRILL_PASSED ? SANDBOX_DONE : SANDBOX_FAILED;
}
