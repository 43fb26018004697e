/*
 * Which backup `snapshot restore` takes from a directory: the newest one of the cluster that it
 * restores. A new cluster has none, and takes the newest one if all backups there are of one
 * cluster. A file that cannot be read may be of any cluster.
 *
 * If this cluster's backups begin after those of another have ended, it may be the replacement of a
 * lost cluster, and its own backups may be empty. The operator then has to name the file.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "command/backup_series.h"
#include "command/cli_state.h"

static bool is_readable(const struct backup_series_item *item)
{
    return item->why[0] == '\0';
}

static bool are_of_one_cluster(const struct backup_series *s)
{
    for (size_t i = 0; i < s->count; i++) {
        if (!is_readable(&s->items[i]) || strcmp(s->items[i].identity, s->items[0].identity) != 0) {
            return false;
        }
    }
    return true;
}

/* Skipping such a file could silently restore an older state than the operator expects. */
static bool is_any_newer_unreadable(const struct backup_series *s,
                                    const struct backup_series_item *chosen)
{
    for (const struct backup_series_item *item = s->items; item != chosen; item++) {
        if (!is_readable(item)) {
            return true;
        }
    }
    return false;
}

/* Whether all backups of the cluster `identity` are newer than the last one of another cluster. */
static bool follows_another_cluster(const struct backup_series *s, const char *identity)
{
    const struct backup_series_item *end = &s->items[s->count], *older = end;

    while (older > s->items && strcmp(older[-1].identity, identity) != 0) {
        older--;
    }
    for (const struct backup_series_item *item = older; item < end; item++) {
        const struct backup_series_item *last = backup_series_newest(s, item->identity);
        const bool has_cluster =
            is_readable(item) || item->identity[0] != '\0' || item->is_forbidden;

        if (has_cluster && (last == NULL || last >= older)) {
            return true;
        }
    }
    return false;
}

static void list_choices(const struct backup_series *s)
{
    for (size_t i = 0; i < s->count; i++) {
        const struct backup_series_item *item = &s->items[i];

        if (!is_readable(item)) {
            print_say(stderr, "callsign: %s cannot be read: %s", item->name, item->why);
        } else if (backup_series_newest(s, item->identity) == item) {
            print_say(stderr, "callsign: %s is the newest backup of the cluster %s", item->name,
                      item->identity[0] != '\0' ? item->identity : "without an identity");
        }
    }
}

/* Finds the newest readable backup of this cluster, or NULL. Returns false if the request fails. */
static bool find_own(struct cli_state *r, const struct backup_series *s,
                     const struct backup_series_item **ret_own)
{
    char identity[BACKUP_IDENTITY_MAX];
    struct cli_body body;
    const bool has_responded = cli_fetch(r, "/api/cluster", &body);

    *ret_own = NULL;
    if (has_responded && json_doc_string(&body.doc, 0, "identity", identity, sizeof(identity))) {
        *ret_own = backup_series_newest(s, identity);
    }
    cli_free_body(&body);
    return has_responded;
}

/* Returns NULL after it has printed a failure. */
static const struct backup_series_item *choose(struct cli_state *r, const char *directory,
                                               const struct backup_series *s)
{
    const struct backup_series_item *own;
    const char *why;

    if (s->count == 0) {
        (void)cli_fail_here(r, directory, "it has no backup of 'snapshot save --keep'");
        return NULL;
    }
    if (are_of_one_cluster(s)) {
        return &s->items[0];
    }
    if (!find_own(r, s, &own)) {
        (void)cli_fail(r);
        return NULL;
    }
    if (own == NULL || is_any_newer_unreadable(s, own)) {
        why = "no file there is known to be the newest backup of this cluster; name the file to "
              "restore";
    } else if (follows_another_cluster(s, own->identity)) {
        why = "this cluster's backups begin after the last one of another cluster, which it may "
              "have replaced; name the file to restore";
    } else {
        return own;
    }
    list_choices(s);
    (void)cli_fail_here(r, directory, why);
    return NULL;
}

bool cli_choose_backup(struct cli_state *r, const char *directory, char *ret_path, size_t size)
{
    const struct backup_series_item *chosen;
    struct backup_series series;
    bool is_chosen;

    if (!backup_series_init(&series, directory, BACKUP_SERIES_WHOLE)) {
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
