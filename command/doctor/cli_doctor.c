/* The command doctor. */
#include <inttypes.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "command/cli_state.h"
#include "command/doctor/doctor.h"

enum {
    BETWEEN_MS = 1000, /* the pause between two readings of the state, to see changes */
    FINDING_BYTES_MAX = 4 * DOCTOR_TEXT_MAX,
};

static const char *const severities[] = {
    [DOCTOR_NOTE] = "note", [DOCTOR_WARNING] = "warning", [DOCTOR_BROKEN] = "broken"};

static void print_json(const struct doctor *d, const char *verdict)
{
    struct text_buf t;

    text_init(&t, DOCTOR_FINDINGS_MAX * 4 * FINDING_BYTES_MAX);
    print_put_member(&t, "{\"verdict\":", verdict);
    text_put_string(&t, ",\"endpoints\":[");
    for (unsigned i = 0; i < d->looks_count; i++) {
        if (i > 0) {
            text_put_string(&t, ",");
        }
        print_put_member(&t, "{\"endpoint\":", d->looks[i].url);
        text_put_string(&t, ",\"replica\":");
        text_put_u64(&t, d->looks[i].id);
        text_put_string(&t, d->looks[i].reach == DOCTOR_ANSWERS ? ",\"answers\":true}"
                                                                : ",\"answers\":false}");
    }
    text_put_string(&t, "],\"findings\":[");
    for (unsigned i = 0; i < d->findings_count; i++) {
        const struct doctor_finding *f = &d->findings[i];

        if (i > 0) {
            text_put_string(&t, ",");
        }
        print_put_member(&t, "{\"severity\":", severities[f->severity]);
        print_put_member(&t, ",\"code\":", f->code);
        print_put_member(&t, ",\"what\":", f->what);
        print_put_member(&t, ",\"why\":", f->why);
        print_put_member(&t, ",\"advice\":", f->advice);
        print_put_member(&t, ",\"command\":", f->command);
        text_put_string(&t, "}");
    }
    text_put_string(&t, "]}");
    (void)fprintf(stdout, "%s\n", text_string(&t));
    text_fini(&t);
}

/* Prints a finding in one line of five columns for scripts. On a terminal, the command has a line
 * of its own, so that it can be selected. */
static void print_finding(const struct doctor_finding *f, enum print_form form)
{
    const char *const parts[] = {f->what, f->why, f->advice, f->command};
    static const char *const before[] = {"\t", "\t", "; ", "\t"};
    static const char *const before_lines[] = {
        " ", "\n         why: ", "\n         do:  ", ":\n         "};

    if (form == PRINT_TABLE) {
        (void)fprintf(stdout, "%-8s", severities[f->severity]);
    } else {
        (void)fprintf(stdout, "%s\t%s", severities[f->severity], f->code);
    }
    for (unsigned i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        (void)fputs(form == PRINT_TABLE ? before_lines[i] : before[i], stdout);
        print_visible(stdout, parts[i]);
    }
    (void)fputc('\n', stdout);
}

static enum callsign_result print_all(const struct doctor *d, enum print_form form)
{
    enum doctor_severity worst = DOCTOR_NOTE;
    const char *verdict;

    for (unsigned i = 0; i < d->findings_count; i++) {
        worst = MAX(worst, d->findings[i].severity);
    }
    verdict = worst == DOCTOR_NOTE ? "healthy" : severities[worst];
    if (form == PRINT_JSON) {
        print_json(d, verdict);
    } else {
        /* Print the most severe findings first. */
        for (int s = DOCTOR_BROKEN; s >= DOCTOR_NOTE; s--) {
            for (unsigned i = 0; i < d->findings_count; i++) {
                if ((int)d->findings[i].severity == s) {
                    print_finding(&d->findings[i], form);
                }
            }
        }
        if (form == PRINT_TABLE && worst == DOCTOR_NOTE) {
            (void)printf("healthy: %u replicas checked\n", d->looks_count);
        }
    }
    switch (worst) {
    case DOCTOR_BROKEN:
        return CALLSIGN_UNAVAILABLE;
    case DOCTOR_WARNING:
        return CALLSIGN_NOT_FOUND;
    case DOCTOR_NOTE:
        break;
    }
    return CALLSIGN_DONE;
}

/* Whether the state of any replica is known. With `led`, that replica must also have a leader. */
static bool is_known(const struct doctor *d, bool led)
{
    for (unsigned i = 0; i < d->looks_count; i++) {
        const struct doctor_state *s = &d->looks[i].first;

        if (s->known && (!led || s->cluster.leader_id != 0)) {
            return true;
        }
    }
    return false;
}

/* Reads the state of all endpoints and members. On failure, returns false and sets r->answer. */
static bool look_at_all(struct cli_state *r, struct doctor *d, const struct channel_config *config)
{
    const struct callsign_config *k = r->config;

    memset(d->looks, 0, sizeof(d->looks));
    d->looks_count = 0;
    for (size_t i = 0; i < k->endpoints_count; i++) {
        if (!doctor_look(d, k->endpoints[i], config, k->timeout_ms)) {
            r->answer.result = CALLSIGN_FAILED;
            (void)snprintf(r->answer.message, sizeof(r->answer.message), "no memory for %s",
                           k->endpoints[i]);
            return false;
        }
    }
    d->asked = d->looks_count;
    doctor_follow(d, config, k->timeout_ms);
    return true;
}

enum callsign_result cli_doctor(struct cli_state *r)
{
    static struct doctor d;
    const struct callsign_config *k = r->config;
    /* The strings are borrowed: they are not freed with this struct. */
    const struct channel_config config = {.token = (char *)(uintptr_t)k->token,
                                          .ca_file = (char *)(uintptr_t)k->ca_file,
                                          .cert_file = (char *)(uintptr_t)k->cert_file,
                                          .key_file = (char *)(uintptr_t)k->key_file,
                                          .insecure_token = k->insecure_token};

    d.access = (struct doctor_access){.ca_file = k->ca_file,
                                      .cert_file = k->cert_file,
                                      .key_file = k->key_file,
                                      .token_file = k->token_file,
                                      .insecure_token = k->insecure_token};
    doctor_look_around(&d);
    if (!look_at_all(r, &d, &config)) {
        return cli_fail(r);
    }
    if (is_known(&d, false)) {
        (void)poll(NULL, 0, BETWEEN_MS);
        if (is_known(&d, true)) {
            doctor_again(&d, &config, k->timeout_ms);
        } else if (!look_at_all(r, &d, &config)) { /* perhaps there was an election */
            return cli_fail(r);
        }
    }
    d.now_s = (int64_t)time(NULL);
    doctor_judge(&d);
    doctor_judge_pauses(&d, r);
    return print_all(&d, r->form);
}
