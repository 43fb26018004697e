/*
 *   SURVEY          id: the round; no payload
 *   SURVEY_RESULT   the same id; the sender as a voter (command_drain.c)
 */
#include "core/core_survey.h"

#include <string.h>
#include <sys/param.h>

#include "core/core.h"
#include "peer/frame.h"
#include "peer/net.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_drains.h"

/* Rounds follow each other at this interval, because frames get lost and voters become ready. */
enum { ROUND_MS = 100 };
/* Until then, a slow voter may still be needed for another drain that is logged first. */
enum { PATIENCE_MS = 2 * ROUND_MS };

_Static_assert((int)CONSENSUS_MEMBERS_MAX <= (int)DRAIN_VOTERS_MAX, "a command holds all voters");

/* --- Reports ------------------------------------------------------------------------- */

/* Returns CONSENSUS_MEMBERS_MAX if there is none. */
static unsigned find_survey_report(const struct core *c, uint64_t id)
{
    unsigned at = 0;

    while (at < CONSENSUS_MEMBERS_MAX && c->survey.reports[at].id != id) {
        at++;
    }
    return at;
}

/* Returns NULL if other members have all records. */
static struct core_survey_report *ensure_survey_report(struct core *c, uint64_t id)
{
    const unsigned at = find_survey_report(c, id);

    if (at < CONSENSUS_MEMBERS_MAX) {
        return &c->survey.reports[at];
    }
    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        struct core_survey_report *report = &c->survey.reports[i];

        if (report->id == 0 || !core_knows(c, report->id)) {
            *report = (struct core_survey_report){.id = id};
            return report;
        }
    }
    return NULL;
}

static void store_host(char to[static SINGLETON_HOST_MAX + 1], struct singleton_text host)
{
    memset(to, 0, SINGLETON_HOST_MAX + 1);
    if (host.len > 0 && command_text_displayable(host, SINGLETON_HOST_MAX)) {
        memcpy(to, host.at, host.len);
    }
}

struct singleton_text core_survey_host_of(const struct core *c, uint64_t id)
{
    const unsigned at = find_survey_report(c, id);
    const char *host = "";

    if (id == c->id) {
        host = c->survey.host;
    } else if (at < CONSENSUS_MEMBERS_MAX) {
        host = c->survey.reports[at].host;
    }
    return (struct singleton_text){host, strlen(host)};
}

void core_survey_note_host(struct core *c, uint64_t id, struct singleton_text host)
{
    struct core_survey_report *report = ensure_survey_report(c, id);

    if (report != NULL) {
        store_host(report->host, host);
    }
}

void core_survey_link_down(struct core *c, uint64_t id)
{
    const unsigned at = find_survey_report(c, id);

    if (at < CONSENSUS_MEMBERS_MAX) {
        c->survey.reports[at].state = DRAIN_VOTER_UNREACHABLE;
    }
}

/* --- Frames -------------------------------------------------------------------------- */

static enum drain_voter_state find_own_state(struct core *c)
{
    if (c->has_stop_signal || c->is_leaving || c->draining) {
        return DRAIN_VOTER_STOPPING;
    }
    if (c->short_of_space) {
        return DRAIN_VOTER_SHORT_OF_SPACE;
    }
    return core_ready(c) ? DRAIN_VOTER_READY : DRAIN_VOTER_BEHIND;
}

static void answer_survey(struct core *c, uint64_t to, uint64_t round)
{
    struct drain_voter own = {c->id, find_own_state(c), core_survey_host_of(c, c->id)};
    struct frame f = {.type = FRAME_SURVEY_RESULT, .id = round};
    struct buf payload;

    buf_init(&payload, DRAIN_VOTERS_BYTES_MAX);
    command_drain_code_voter(codec_writer(&payload), &own);
    f.payload = payload.data;
    f.payload_len = payload.len;
    (void)c->env.net->send(c->env.net->impl, to, &f);
    buf_fini(&payload);
}

enum err core_survey_on_frame(struct core *c, uint64_t from, const struct frame *f)
{
    struct drain_voter voter = {.id = 0};
    struct core_survey_report *report;
    struct cursor in;

    if (f->type == FRAME_SURVEY) {
        answer_survey(c, from, f->id);
        return ERR_OK;
    }
    cursor_init(&in, f->payload, f->payload_len);
    command_drain_code_voter(codec_reader(&in), &voter);
    if (in.bad || voter.id != from) {
        return ERR_MALFORMED;
    }
    report = ensure_survey_report(c, from);
    if (report != NULL && f->id > report->round && f->id <= c->survey.round) {
        report->round = f->id;
        report->state = voter.state;
        store_host(report->host, voter.host);
    }
    return ERR_OK;
}

/* --- As the leader ------------------------------------------------------------------- */

/* Also gives the round to the drains that have arrived since the last one. */
static void begin_survey_round(struct core *c, uint64_t now_ms)
{
    const struct frame f = {.type = FRAME_SURVEY, .id = ++c->survey.round};
    struct consensus *k = &c->consensus;

    c->survey.next_round_ms = now_ms + ROUND_MS;
    for (struct list *at = k->held.next; at != &k->held; at = at->next) {
        struct proposal *p = LIST_ENTRY(at, struct proposal, link);

        if (p->survey.round == 0) {
            /* In an idle cluster, a voter whose disk hangs has all committed entries too. */
            p->survey =
                (struct proposal_survey){f.id, consensus_probe(k), now_ms + c->survey.wait_ms};
        }
    }
    for (unsigned i = 0; i < consensus_members(k); i++) {
        int role;
        const uint64_t id = consensus_member(k, i, &role);

        if (role == RAFT_VOTER && id != c->id) {
            (void)c->env.net->send(c->env.net->impl, id, &f);
        }
    }
}

static enum drain_voter_state judge_voter(struct core *c, uint64_t id,
                                          const struct proposal_survey *s)
{
    const unsigned at = find_survey_report(c, id);
    enum drain_voter_state state = DRAIN_VOTER_UNREACHABLE;
    uint64_t stored_index = consensus_match_index(&c->consensus, id);

    if (id == c->id) {
        state = find_own_state(c);
        stored_index = consensus_stored_index(&c->consensus);
    } else if (at < CONSENSUS_MEMBERS_MAX && c->survey.reports[at].round >= s->round) {
        state = c->survey.reports[at].state;
    }
    if (state == DRAIN_VOTER_READY && stored_index < s->index) {
        return DRAIN_VOTER_BEHIND;
    }
    return state;
}

/* Appends the voters to `out`, unless it is NULL. Returns whether all are ready. */
static bool survey_voters(struct core *c, const struct proposal_survey *s, struct buf *out)
{
    bool are_ready = true;

    for (unsigned i = 0; i < consensus_members(&c->consensus); i++) {
        int role;
        const uint64_t id = consensus_member(&c->consensus, i, &role);
        struct drain_voter voter = {id, judge_voter(c, id, s), core_survey_host_of(c, id)};

        if (role != RAFT_VOTER) {
            continue;
        }
        are_ready &= voter.state == DRAIN_VOTER_READY;
        if (out != NULL) {
            command_drain_code_voter(codec_writer(out), &voter);
        }
    }
    return are_ready;
}

static bool may_release(struct core *c, const struct proposal *p, uint64_t now_ms)
{
    struct command_drain wish = p->command->drain;
    struct buf voters;

    if (now_ms >= p->survey.until_ms || survey_voters(c, &p->survey, NULL)) {
        return true;
    }
    if (now_ms + c->survey.wait_ms < p->survey.until_ms + PATIENCE_MS) {
        return false;
    }
    buf_init(&voters, DRAIN_VOTERS_BYTES_MAX);
    (void)survey_voters(c, &p->survey, &voters);
    wish.voters = (struct drain_voters){voters.data, voters.len};
    const bool is_enough = registry_drains_keep_majority(c->consensus.fsm.registry, &wish);

    buf_fini(&voters);
    return is_enough;
}

/* Earlier drains that are still queued get these newer voters too. */
static void release_surveyed(struct core *c, uint64_t now_ms)
{
    struct consensus *k = &c->consensus;

    while (!list_empty(&k->held)) {
        struct proposal *p = LIST_ENTRY(k->held.next, struct proposal, link);

        if (!may_release(c, p, now_ms)) {
            return;
        }
        buf_reset(&c->survey.voters);
        (void)survey_voters(c, &p->survey, &c->survey.voters);
        k->voters = (struct drain_voters){c->survey.voters.data, c->survey.voters.len};
        list_remove(&p->link);
        list_push_back(&k->queue, &p->link);
    }
}

void core_survey_turn(struct core *c)
{
    struct consensus *k = &c->consensus;
    const struct proposal *newest;
    uint64_t now_ms;

    /* Before its barrier, a leader may not have applied the earlier drains. */
    if (list_empty(&k->held) || !consensus_leads_for_sure(k) || c->before_pause_ms != 0) {
        return;
    }
    now_ms = c->env.now_ms(c->env.data);
    newest = LIST_ENTRY(k->held.prev, struct proposal, link);
    if (newest->survey.round == 0 || now_ms >= c->survey.next_round_ms) {
        begin_survey_round(c, now_ms);
    }
    release_surveyed(c, now_ms);
}

void core_survey_init(struct core *c, const struct core_config *config)
{
    store_host(c->survey.host, config->host);
    c->survey.round = config->life >> 1;
    c->survey.wait_ms = MIN(config->request_timeout_ms / 2, CORE_SURVEY_MS);
    buf_init(&c->survey.voters, DRAIN_VOTERS_BYTES_MAX);
}

void core_survey_fini(struct core *c)
{
    buf_fini(&c->survey.voters);
}
