/* config_literal.c - see config_literal.h. */
#include "daemon/config_literal.h"

#include <errno.h>
#include <sys/stat.h>

#include "daemon/config.h"

bool config_literal_exists(const char *path)
{
    struct stat st;

    /* After any other error, such as EIO from a failing disk, assume that the path exists. */
    return lstat(path, &st) == 0 ||
           (errno != ENOENT && errno != ENOTDIR && errno != ENAMETOOLONG && errno != EACCES);
}

bool config_literal_owns(const struct config *c)
{
    struct datadir_identity identity = {.replica_id = c->id};
    char why[DATADIR_WHY_MAX];
    bool found = false;

    config_cluster_id(c, identity.cluster_id);
    return datadir_check(c->data_dir, &identity, &found, why, sizeof why) == ERR_OK && found;
}
