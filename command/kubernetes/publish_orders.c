/* What the container beside a replica does about the orders in the ConfigMap. */
#include <gnutls/crypto.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#include "base/decimal.h"
#include "base/hex.h"
#include "client/c/call.h"
#include "command/kubernetes/publish.h"

#define VOLUME_ID "volume-id"

enum {
    VOLUME_ID_BYTES = 16,
    RESTORE_LIFETIME_S = 1800, /* a later restore would discard writes that nobody has considered */
};

/* --- Requests -------------------------------------------------------------------------------- */

static bool has_expired(const struct kube_release *k, const struct kube_order *order)
{
    char digits[KUBE_WORD_MAX];
    uint64_t tied_s = 0;

    (void)kube_release_find(k, order, "at", digits);
    (void)decimal_parse(digits, strlen(digits), &tied_s);
    return (uint64_t)time(NULL) > tied_s + RESTORE_LIFETIME_S;
}

static bool must_start_over(const struct publisher *p)
{
    return p->cluster.leads && p->cluster.is_due &&
           kube_release_is_open(&p->release, &p->release.start);
}

void publish_review(struct publisher *p)
{
    struct kube_release *k = &p->release;

    kube_release_review(k);
    if (must_start_over(p)) {
        kube_release_note(k, &k->restore, "ended", KUBE_RELEASE_EMPTIED);
    }
    if (!p->cluster.serves) {
        return;
    }
    kube_release_note(k, &k->start, "ended", "cluster-serves");
    if (has_expired(k, &k->restore)) {
        kube_release_note(k, &k->restore, "ended", "expired");
    }
}

/* --- The permission to bootstrap ------------------------------------------------------------- */

static bool is_first_pod(void)
{
    char host[HOST_NAME_MAX + 1] = "";
    const char *dash;

    (void)gethostname(host, sizeof(host) - 1);
    dash = strrchr(host, '-');
    return dash != NULL && strcmp(dash, "-0") == 0;
}

/* `callsignd pod` decides. This only keeps a request for the volume that replaces a damaged one. */
static bool may_be_empty(const struct publisher *p)
{
    const bool runs = p->cluster.id[0] != '\0';
    const bool has_voted = faccessat(p->volume_fd, PUBLISH_DATA "voter.marker", F_OK, 0) == 0;

    return !runs && !has_voted;
}

static bool identify_volume(struct publisher *p, char ret_id[KUBE_WORD_MAX])
{
    uint8_t number[VOLUME_ID_BYTES];

    if (!publish_read(p, VOLUME_ID)) {
        return false;
    }
    if (p->file.len == 2 * sizeof(number)) {
        (void)snprintf(ret_id, KUBE_WORD_MAX, "%s", text_string(&p->file));
        return true;
    }
    if (gnutls_rnd(GNUTLS_RND_NONCE, number, sizeof(number)) != 0) {
        (void)call_finish(&p->r->answer, CALLSIGN_FAILED, "kubernetes", "no random numbers");
        return false;
    }
    hex_format(number, sizeof(number), ret_id);
    return publish_write(p, VOLUME_ID, ret_id);
}

/* One volume bootstraps at most once. Another one cannot know whether the first has done so. */
static bool reserve_order(struct kube_release *k, const struct kube_order *order,
                          const char *volume)
{
    char chosen[KUBE_WORD_MAX];

    if (order->id[0] == '\0') {
        return false;
    }
    if (!kube_release_is_open(k, order)) {
        cli_warn("this request has ended, so a bootstrap needs another id", order->id);
        return false;
    }
    kube_release_note(k, order, "volume", volume);
    (void)kube_release_find(k, order, "volume", chosen);
    if (strcmp(chosen, volume) != 0) {
        cli_warn("a lost volume may have used this request, so a bootstrap needs another id",
                 order->id);
        return false;
    }
    return true;
}

/* Reserves the permission that the chart of release 0.5.0 has stored, for this volume. Returns
 * false if there is none, or if another volume may have used it. */
static bool reserve_prepared(struct kube_secret *seed, const char *volume)
{
    if (!kube_secret_has(seed, KUBE_SEED_PERMISSION)) {
        return false;
    }
    if (kube_secret_has(seed, KUBE_SEED_VOLUME)) {
        return kube_secret_equals(seed, KUBE_SEED_VOLUME, volume, strlen(volume));
    }
    kube_secret_set_string(seed, KUBE_SEED_VOLUME, volume);
    return true;
}

bool publish_choose_permission(struct publisher *p, char ret_line[PUBLISH_PERMISSION_MAX])
{
    struct kube_release *k = &p->release;
    const uint64_t revision = kube_secret_number(&k->seed, KUBE_SEED_REVISION);
    char volume[KUBE_WORD_MAX], purpose[KUBE_WORD_MAX];
    bool has_existed;

    ret_line[0] = '\0';
    if (!is_first_pod() || !may_be_empty(p)) {
        return true;
    }
    if (!identify_volume(p, volume)) {
        return false;
    }
    if (reserve_order(k, &k->restore, volume)) {
        (void)snprintf(ret_line, PUBLISH_PERMISSION_MAX, "restore %" PRIu64 " %s", revision,
                       k->restore.id);
        kube_release_note(k, &k->start, "ended", "restore-wins");
        return true;
    }
    if (reserve_order(k, &k->start, volume)) {
        (void)snprintf(ret_line, PUBLISH_PERMISSION_MAX, "new %" PRIu64 " %s", revision,
                       k->start.id);
        return true;
    }
    if (reserve_prepared(&k->seed, volume)) {
        kube_secret_text(&k->seed, KUBE_SEED_PERMISSION, purpose, sizeof(purpose));
        (void)snprintf(ret_line, PUBLISH_PERMISSION_MAX, "%s %" PRIu64, purpose, revision);
        return true;
    }
    if (!publish_find_credentials(p, &has_existed)) {
        return false;
    }
    if (!has_existed && k->restore.id[0] == '\0') {
        (void)snprintf(ret_line, PUBLISH_PERMISSION_MAX, "new");
    }
    return true;
}

/* --- The running cluster --------------------------------------------------------------------- */

/* The backup of an empty registry, as release 0.1.0 wrote it: a head and an end. */
static const uint8_t empty_backup[][8] = {
    {'C', 'S', 'R', 'E', 'G', 'S', 'N', 'P'},
    {2},                                              /* version */
    {0},                                              /* revision */
    {0},                                              /* log time */
    {0},                                              /* entries */
    {0x0f, 0x36, 0xda, 0xa2, 0x80, 0x83, 0x22, 0x4b}, /* digest */
    {0, 0, 0, 0, 0xa3, 0x36, 0xe4, 0x50},             /* checksum */
    {2},                                              /* the kind "end" */
    {0, 0, 0, 0, 0x3d, 0x1d, 0x83, 0x49},             /* checksum */
};

static size_t on_empty_backup(void *data, char *bytes, size_t n)
{
    size_t *sent = data;
    const size_t len = MIN(n, sizeof(empty_backup) - *sent);

    if (bytes == NULL) {
        *sent = 0;
        return 0;
    }
    memcpy(bytes, (const uint8_t *)empty_backup + *sent, len);
    *sent += len;
    return len;
}

/* A cluster that waits for a backup starts over with an empty one. Without `replace`, that cannot
 * remove the names of a restore that has come first. */
static bool start_over(struct cli_state *r)
{
    size_t sent = 0;
    const struct callsign_restore request = {
        .source = on_empty_backup, .data = &sent, .bytes = sizeof(empty_backup)};

    return callsign_restore(r->c, &request, &r->answer) == CALLSIGN_DONE;
}

/* Removes those of `members` that the set has no pod for. */
static bool remove_surplus(struct publisher *p, uint32_t members)
{
    const uint64_t replicas = kube_release_number(&p->release, "replicas");

    for (uint64_t id = KUBE_CLUSTER_PODS_MAX; replicas != 0 && id > replicas; id--) {
        if ((members & (1U << id)) != 0 && !kube_cluster_remove(p->r, id)) {
            return false;
        }
    }
    return true;
}

/* Every pod removes members, because this container has ended in a leader's pod that is to go.
 * Missing members go first, since the others may be needed for a majority. */
bool publish_carry_out(struct publisher *p)
{
    const struct kube_cluster *c = &p->cluster;

    if (!remove_surplus(p, c->members & ~c->connected)) {
        return false;
    }
    if (!remove_surplus(p, c->connected)) {
        return false;
    }
    if (must_start_over(p)) {
        return start_over(p->r);
    }
    return true;
}
