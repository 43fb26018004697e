/* Finds pauses that may have been forgotten, because no alert fires for a paused singleton. */
#include <inttypes.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "command/doctor/doctor.h"
#include "command/singletons/cli_singleton.h"

enum {
    OLD_HOURS = 24,
    REPORTED_MAX = 5, /* leaves room for other findings */
};

struct pause_search {
    struct doctor *doctor;
    const char *url;
    unsigned reported;
};

static void report_pause(const struct pause_search *s, const struct json_doc *doc, unsigned item)
{
    struct doctor_finding *f = doctor_find(s->doctor, DOCTOR_WARNING, "old_pause");
    char name[CALLSIGN_NAME_MAX + 1] = "";
    char pause[CLI_PAUSE_BYTES] = "";
    uint64_t env_id = 0;

    (void)json_doc_string(doc, item, "name", name, sizeof(name));
    (void)json_doc_u64(doc, item, "env_id", &env_id);
    (void)cli_describe_pause(doc, item, pause);
    doctor_say(f->what, "%.200s in environment %" PRIu64 " has been paused for more than %d hours",
               name, env_id, OLD_HOURS);
    doctor_say(f->why, "%s", pause);
    doctor_say(f->advice, "if it should run again, use callsign resume; all pauses are shown by");
    doctor_add_call(s->doctor, f->command, "ps", s->url);
}

static void take_pauses(struct cli_state *r, const struct cli_body *page, bool first)
{
    struct pause_search *s = r->page_data;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "singletons");
    const time_t now = cli_read_time(doc, 0, "now");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE && s->reported < REPORTED_MAX;
         i = json_doc_after(doc, list, i)) {
        const time_t since = cli_read_time(doc, json_doc_member(doc, i, "pause"), "time");

        if (since != 0 && now - since > (time_t)OLD_HOURS * 3600) {
            report_pause(s, doc, i);
            s->reported++;
        }
    }
}

void doctor_judge_pauses(struct doctor *d, const struct cli_state *r)
{
    struct pause_search search = {.doctor = d};
    struct callsign hurried = call_detach(r->c, NULL);
    struct cli_state own = {.c = &hurried, .o = r->o, .page_data = &search};

    for (unsigned i = 0; i < d->asked && search.url == NULL; i++) {
        if (d->looks[i].first.known && d->looks[i].ready) {
            search.url = d->looks[i].url;
        }
    }
    if (search.url == NULL) {
        return;
    }
    hurried.until_ms = clock_now_ms() + r->config->timeout_ms;
    (void)cli_fetch_list(&own,
                         "/api/singletons?paused=true&all_envs=true&consistency=stale&limit=80",
                         "singletons", take_pauses);
}
