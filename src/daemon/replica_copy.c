#include "daemon/replica_copy.h"

#include <sys/random.h>

#include "base/check.h"
#include "consensus/logfold.h"
#include "daemon/replica_internal.h"
#include "raft_fsm/registry/registry_identity.h"

static const char MARKER_COPY[] = "copy";

bool replica_copy_is_unfinished(struct replica *r)
{
    struct datadir_marker marker;
    const enum err e = datadir_marker_read(r->datadir, MARKER_COPY, &marker);

    return e != ERR_OK || marker.found;
}

enum err replica_copy_begin(struct replica *r)
{
    return datadir_marker_write(r->datadir, MARKER_COPY, "", 0);
}

static enum err fold_log(struct consensus *k, const uint8_t identity[COMMAND_IDENTITY_BYTES],
                         char *errmsg, size_t errmsg_len)
{
    struct replica *r = k->data;
    struct logfold fold = {.disk = storage_raft_io(r->storage), .fsm = &k->fsm};

    logfold_load(&fold);
    if (fold.status == 0) {
        registry_identity_replace(k->fsm.registry, identity);
        logfold_store(&fold);
    }
    while (fold.is_storing) {
        uv_run(&r->loop, UV_RUN_ONCE);
    }
    if (fold.status != 0) {
        (void)snprintf(errmsg, errmsg_len, "cannot replace the log by a snapshot (%s) %s",
                       raft_strerror(fold.status), fold.disk->errmsg);
        return ERR_STORAGE;
    }
    return ERR_OK;
}

/* A state without an identity gets that of the directory at the next start (preamble.h). */
static enum err replace_identity(struct consensus *k, char *errmsg, size_t errmsg_len)
{
    struct replica *r = k->data;
    uint8_t identity[COMMAND_IDENTITY_BYTES];
    const ssize_t got = getrandom(identity, sizeof identity, 0);
    enum err e;

    CHECK(got == sizeof identity);
    e = fold_log(k, identity, errmsg, errmsg_len);
    if (e != ERR_OK) {
        return e;
    }
    e = datadir_set_cluster(r->datadir, identity);
    if (e == ERR_OK) {
        e = datadir_marker_remove(r->datadir, MARKER_COPY);
    }
    if (e != ERR_OK) {
        (void)snprintf(errmsg, errmsg_len, "%s", datadir_why(r->datadir));
    }
    return e;
}

enum err replica_copy_finish(struct replica *r, char *errmsg, size_t errmsg_len)
{
    return replica_change_log(r, datadir_log_path(r->datadir), replace_identity, errmsg,
                              errmsg_len);
}
