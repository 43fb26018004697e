/*
 * Which backup `snapshot restore` takes from a directory: the newest one of the cluster that it
 * restores. A new cluster has none, and takes the newest one of the only cluster there.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "command/backup_series.h"
#include "command/cli_state.h"

/* Whether this is the newest readable backup of its cluster. */
static bool is_newest(const struct backup_series *s, const struct backup_series_item *item)
{
    return backup_series_newest(s, item->identity) == item;
}

/* Returns the number of clusters, and the newest backup of one of them, or NULL. */
static size_t count_clusters(const struct backup_series *s,
                             const struct backup_series_item **ret_newest)
{
    size_t clusters = 0;

    *ret_newest = NULL;
    for (size_t i = 0; i < s->count; i++) {
        if (is_newest(s, &s->items[i])) {
            *ret_newest = &s->items[i];
            clusters++;
        }
    }
    return clusters;
}

static void list_clusters(const struct backup_series *s)
{
    for (size_t i = 0; i < s->count; i++) {
        const struct backup_series_item *item = &s->items[i];

        if (is_newest(s, item)) {
            (void)fputs("callsign: ", stderr);
            print_say(stderr, "%s is the newest backup of the cluster %s", item->name,
                      item->identity[0] != '\0' ? item->identity : "without an identity");
        }
    }
}

/* Returns the newest backup of this cluster, or NULL after it has printed a failure. */
static const struct backup_series_item *find_own(struct cli_state *r, const char *directory,
                                                 const struct backup_series *s)
{
    const struct backup_series_item *own = NULL;
    char identity[BACKUP_IDENTITY_MAX];
    struct cli_body body;
    const bool has_responded = cli_fetch(r, "/api/cluster", &body);

    if (has_responded && json_doc_string(&body.doc, 0, "identity", identity, sizeof(identity))) {
        own = backup_series_newest(s, identity);
    }
    cli_free_body(&body);
    if (!has_responded) {
        (void)cli_fail(r);
    } else if (own == NULL) {
        list_clusters(s);
        (void)cli_fail_here(r, directory,
                            "it has backups of several clusters, and none is known to be of this "
                            "one; name the file to restore");
    }
    return own;
}

/* Skipping such a file could silently restore an older state than the operator expects. */
static bool refuse_newer_unreadable(struct cli_state *r, const struct backup_series *s,
                                    const struct backup_series_item *chosen)
{
    for (size_t i = 0; i < s->count && &s->items[i] != chosen; i++) {
        const struct backup_series_item *item = &s->items[i];
        char why[CALLSIGN_MESSAGE_MAX];

        if (item->why[0] != '\0') {
            (void)snprintf(why, sizeof(why),
                           "%.200s; it may be the newest backup, so name the file to restore",
                           item->why);
            (void)cli_fail_here(r, item->name, why);
            return true;
        }
    }
    return false;
}

/* Returns NULL after it has printed a failure. */
static const struct backup_series_item *choose(struct cli_state *r, const char *directory,
                                               const struct backup_series *s)
{
    const struct backup_series_item *chosen;

    if (s->count == 0) {
        (void)cli_fail_here(r, directory, "it has no backup of 'snapshot save --keep'");
        return NULL;
    }
    if (count_clusters(s, &chosen) > 1) {
        chosen = find_own(r, directory, s);
        if (chosen == NULL) {
            return NULL;
        }
    }
    if (refuse_newer_unreadable(r, s, chosen)) {
        return NULL;
    }
    return chosen;
}

bool cli_choose_backup(struct cli_state *r, const char *directory, char *ret_path, size_t size)
{
    const struct backup_series_item *chosen;
    struct backup_series series;
    bool is_chosen;

    if (!backup_series_init(&series, directory)) {
        (void)cli_fail_here(r, directory, strerror(errno));
        return false;
    }
    chosen = choose(r, directory, &series);
    is_chosen = chosen != NULL;
    if (is_chosen) {
        (void)snprintf(ret_path, size, "%s/%s", directory, chosen->name);
    }
    backup_series_fini(&series);
    return is_chosen;
}
