#include "client/c/net/members/survey.h"

#include <string.h>
#include <sys/param.h>

void survey_count(struct survey *s, enum survey_finding finding, const struct learning_list *list)
{
    if (finding == SURVEY_OTHER) {
        if (s->found[SURVEY_OTHER] > 0 && strcmp(s->other.cluster, list->cluster) != 0) {
            s->has_several_others = true;
        }
        s->other = *list;
    }
    s->found[finding]++;
    s->addresses++;
}

static bool addresses_agree(const struct survey *s)
{
    const size_t others = s->found[SURVEY_OTHER];

    if (s->found[SURVEY_OWN] > 0 || s->has_several_others) {
        return false;
    }
    return others > 0 && 2 * others >= s->addresses;
}

static bool names_have_moved(const struct survey *s)
{
    return addresses_agree(s) && !s->has_familiar;
}

bool survey_needs_learned(const struct survey *s)
{
    return s->found[SURVEY_OWN] == 0 && !names_have_moved(s);
}

static bool has_every_address(const struct learning_list *other, const struct learning_list *own)
{
    for (size_t i = 0; i < own->count; i++) {
        if (!learning_is_listed(other, own->addresses[i])) {
            return false;
        }
    }
    return own->count > 0;
}

/* The time in which a machine was suspended is no evidence. */
static void extend_absence(struct survey_absence *absence, const struct survey *s)
{
    const bool has_gap = s->now_ms >= absence->last_ms + SURVEY_GONE_MS;

    if (has_gap || strcmp(absence->cluster, s->other.cluster) != 0) {
        memcpy(absence->cluster, s->other.cluster, sizeof(absence->cluster));
        absence->first_ms = s->now_ms;
    }
    absence->last_ms = s->now_ms;
}

enum survey_decision survey_decide(const struct survey *s, const struct learning_list *own,
                                   struct survey_absence *absence)
{
    if (names_have_moved(s)) {
        return SURVEY_NAMES_MOVED;
    }
    if (!addresses_agree(s) || s->has_own_learned) {
        const size_t strangers = s->found[SURVEY_OTHER] + s->found[SURVEY_UNUSABLE];

        memset(absence, 0, sizeof(*absence));
        return strangers > 0 ? SURVEY_STAY_AND_WARN : SURVEY_STAY;
    }
    if (has_every_address(&s->other, own)) {
        return SURVEY_CLUSTER_REPLACED;
    }
    extend_absence(absence, s);
    if (s->now_ms >= MAX(absence->first_ms, s->heard_ms) + SURVEY_GONE_MS) {
        return SURVEY_CLUSTER_GONE;
    }
    return SURVEY_STAY_AND_WARN;
}
