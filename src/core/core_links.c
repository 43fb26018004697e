#include "core/core.h"
#include "core/core_internal.h"
#include "core/core_space.h"
#include "peer/frame.h"
#include "raft_fsm/registry/registry_drains.h"

/* --- Events of the links -------------------------------------------------------- */

enum err core_on_frame(struct core *c, uint64_t from, const struct frame *f)
{
    enum err e;

    switch (f->type) {
    case FRAME_APPEND_ENTRIES:
    case FRAME_APPEND_ENTRIES_RESULT:
    case FRAME_REQUEST_VOTE:
    case FRAME_REQUEST_VOTE_RESULT:
    case FRAME_INSTALL_SNAPSHOT:
    case FRAME_TIMEOUT_NOW:
        e = raftio_receive(&c->consensus.raftio, from, f);
        if (f->type == FRAME_APPEND_ENTRIES_RESULT) {
            core_note_contact(c, from);
        } else if (f->type == FRAME_APPEND_ENTRIES && consensus_leader(&c->consensus) == from) {
            core_note_leader(c);
        }
        return e;
    case FRAME_FORWARD:
    case FRAME_FORWARD_RESULT:
        return relay_on_frame(&c->forward.relay, from, f);
    case FRAME_READ_INDEX:
    case FRAME_READ_INDEX_RESULT:
    case FRAME_TERM_QUESTION:
    case FRAME_TERM_ANSWER:
        return readgate_on_frame(&c->readgate, from, f);
    case FRAME_LEASE_ASK:
    case FRAME_LEASE_RESULT:
        return relay_on_frame(&c->leases.relay, from, f);
    case FRAME_PROBE:
    case FRAME_PROBE_RESULT:
        return probation_on_frame(&c->probation, from, f);
    case FRAME_DOUBT:
    case FRAME_DOUBT_RESULT:
        return doubt_on_frame(&c->doubt, from, f);
    case FRAME_CONSENT:
    case FRAME_CONSENT_RESULT:
        return consent_on_frame(&c->consent, from, f);
    case FRAME_MEMBERS:
    case FRAME_MEMBERS_RESULT:
        return relay_on_frame(&c->members.relay, from, f);
    case FRAME_SURVEY:
    case FRAME_SURVEY_RESULT:
        return core_survey_on_frame(c, from, f);
    default:
        return ERR_MALFORMED;
    }
}

void core_on_link_down(struct core *c, uint64_t id, bool outgoing)
{
    struct core_contact *contact = core_find_contact(c, id);

    if (contact != NULL) {
        contact->broken = true;
    }
    if (outgoing) {
        raftio_link_down(&c->consensus.raftio, id);
    } else {
        consensus_on_link_lost(&c->consensus, id);
        core_condition_note_lost(c, id);
    }
    readgate_link_down(&c->readgate, id);
    core_survey_link_down(c, id);
    relay_link_down(&c->forward.relay, id);
    relay_link_down(&c->leases.relay, id);
    if (!outgoing) {
        /* A leader that has removed this replica closes both links, but first sends the result. */
        relay_link_down(&c->members.relay, id);
    }
}

void core_on_greeting(struct core *c, uint64_t id, const struct greeting *g)
{
    preamble_note(&c->preamble, id, g);
    if (id == c->id) {
        c->probation.has_identity = g->founded;
    }
}

bool core_has_data(const struct core *c)
{
    return c->probation.state != PROBATION_FORMING || c->doubt.in_doubt ||
           !consensus_pristine(&c->consensus);
}

void core_on_refused(struct core *c, uint64_t index)
{
    members_on_refused(&c->members, index);
}

bool core_is_second(const struct core *c, uint64_t index)
{
    const struct consensus *k = &c->consensus;

    return probation_over(&c->probation) && consensus_voters(k) == 1 &&
           consensus_is_voter(k, c->id) && index > consensus_configuration_index(k);
}

bool core_admit(struct core *c, uint64_t id, const char *address)
{
    return members_admit(&c->members, id, address);
}

bool core_knows(const struct core *c, uint64_t id)
{
    return members_knows(&c->members, id);
}

bool core_removed(const struct core *c)
{
    return c->members.removed;
}

/* --- Members -------------------------------------------------------------------- */

/* Frees the records of removed members, so that there is room for new ones. */
void core_links_turn(struct core *c)
{
    if (c->seen_members == c->members.version) {
        return;
    }
    c->seen_members = c->members.version;
    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        if (!core_knows(c, c->contacts[i].id)) {
            c->contacts[i] = (struct core_contact){0};
        }
    }
    for (unsigned i = 0; i < RAFTIO_PEERS_MAX; i++) {
        if (!core_knows(c, c->consensus.raftio.peers[i].id)) {
            raftio_forget(&c->consensus.raftio, i);
        }
    }
}

static uint64_t heard_ms(void *data, uint64_t id)
{
    const struct core_contact *contact = core_find_contact(data, id);

    if (contact == NULL || contact->broken) {
        return 0;
    }
    return contact->ms;
}

static enum members_space space_of(void *data, uint64_t id)
{
    return core_space_of(data, id);
}

static enum members_drain drain_of(void *data, uint64_t id)
{
    const struct core *c = data;
    const struct singleton_text host = core_survey_host_of(c, id);

    /* For an unknown host, this lists all drains. */
    if (registry_drains_list(c->consensus.fsm.registry, host).count == 0) {
        return MEMBERS_UNDRAINED;
    }
    return host.len > 0 ? MEMBERS_DRAINED : MEMBERS_MAYBE_DRAINED;
}

void core_links_init(struct core *c, const struct core_config *config,
                     void (*answer)(void *data, struct service_request *r))
{
    struct members_config k = {
        .consensus = &c->consensus,
        .net = c->env.net,
        .id = c->id,
        .election_timeout_ms = c->election_timeout_ms,
        .now_ms = c->env.now_ms,
        .clock = c->env.data,
        .heard = heard_ms,
        .space_of = space_of,
        .drain_of = drain_of,
        .places = c->env.places,
        .places_data = c->env.data,
        .answer = answer,
        .data = c,
        .consent = &c->consent,
        .probation = &c->probation,
    };
    struct consent_config consent = {
        .consensus = &c->consensus,
        .net = c->env.net,
        .id = c->id,
        .retry_ms = config->consensus.heartbeat_ms * 4,
        .now_ms = c->env.now_ms,
        .write_note = c->env.write_note,
        .data = c->env.data,
    };

    consent_init(&c->consent, &consent, &config->note);
    c->consensus.raftio.guard.noted_index = config->note.configuration;
    members_init(&c->members, &k);
    members_name(&c->members, config->members, config->members_count);
}
