#include "setup/setup_backup.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/file.h"
#include "raft_fsm/snapshots/snapshot_scan.h"
#include "setup/setup_internal.h"

struct setup_backup_file {
    int fd;
    int failure; /* the errno of a failed read, or 0 */
};

static bool on_read(void *data, void *bytes, size_t n)
{
    struct setup_backup_file *file = data;
    const ssize_t got = file_read_up_to(file->fd, bytes, n);

    if (got < 0) {
        file->failure = errno;
    }
    return got == (ssize_t)n;
}

/* Ignores the names in the backup: `callsign snapshot restore` loads them later. */
static bool on_items(void *data, unsigned kind, const uint8_t *items, size_t n)
{
    (void)data;
    (void)kind;
    (void)items;
    (void)n;
    return true;
}

static int open_backup(const char *path)
{
    if (strcmp(path, "-") == 0) {
        return fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0);
    }
    return open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
}

static bool read_vault(struct setup *s, struct vault *ret_vault)
{
    struct setup_backup_file file = {.fd = open_backup(s->backup)};
    const struct snapshot_scan scan = {on_read, on_items, &file};
    enum err err;

    if (file.fd < 0) {
        return setup_fail(s, "cannot read %.1000s: %s", s->backup, strerror(errno));
    }
    err = snapshot_scan_vault(&scan, ret_vault);
    (void)close(file.fd);
    if (file.failure != 0) {
        return setup_fail(s, "cannot read %.1000s: %s", s->backup, strerror(file.failure));
    }
    if (err != ERR_OK) {
        return setup_fail(s, "%.1000s is not a complete backup, or a newer release has made it",
                          s->backup);
    }
    return true;
}

bool setup_backup_read(struct setup *s, struct vault *ret_vault)
{
    struct vault all = {.version = 0};

    if (!read_vault(s, &all)) {
        return false;
    }
    vault_copy_credentials(ret_vault, &all);
    vault_fini(&all);
    if (ret_vault->len == 0) {
        return setup_fail(s,
                          "%.1000s was not saved --with-credentials: run init without "
                          "--from-backup, restore the file, and give the clients the new CA and "
                          "new tokens",
                          s->backup);
    }
    if (!ca_find(ret_vault, &s->welcome.ca) || !ca_get_cluster(&s->welcome.ca, s->cluster)) {
        return setup_fail(s, "%.1000s has no CA that this release can use", s->backup);
    }
    return true;
}

bool setup_backup_check_prepared(struct setup *s)
{
    char prepared[CERTIFY_CLUSTER_MAX];
    struct vault vault = {.version = 0};
    bool is_read;

    memcpy(prepared, s->cluster, sizeof prepared);
    is_read = setup_backup_read(s, &vault);
    vault_fini(&vault);
    if (!is_read) {
        return false;
    }
    if (strcmp(prepared, s->cluster) != 0) {
        return setup_fail(s,
                          "%s has a replica of the cluster %s, but the backup is of %s; nothing "
                          "was changed: stop that replica and empty the directory",
                          s->data_dir, prepared, s->cluster);
    }
    return true;
}
