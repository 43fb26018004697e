#include "command/kubernetes/kube_seed.h"

#include <gnutls/gnutls.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "client/c/call.h"

#define USED_KEY "used.%s.%s"

const struct kube_seed_client kube_seed_clients[KUBE_SEED_CLIENTS_N] = {
    {"client", "write", "write.token"},
    {"metrics", "metrics", "metrics.token"},
    {"backup", "backup", "backup.token"},
};

bool kube_seed_copy(struct kube_secret *secret, const char *key, const char *dir, const char *file,
                    struct callsign_answer *answer)
{
    char path[PATH_MAX], message[2 * PATH_MAX];
    gnutls_datum_t content;

    (void)snprintf(path, sizeof(path), "%s/%s", dir, file);
    if (gnutls_load_file(path, &content) != 0) {
        (void)snprintf(message, sizeof(message), "cannot read %s", path);
        (void)call_finish(answer, CALLSIGN_FAILED, "file", message);
        return false;
    }
    /* An application may get the token as a variable, and put it into a header. */
    if (strcmp(key, "token") == 0) {
        content.size = (unsigned)strcspn((const char *)content.data, "\n");
    }
    kube_secret_set(secret, key, content.data, content.size);
    gnutls_free(content.data);
    return true;
}

bool kube_seed_is_used(const struct kube_secret *seed, const char *action, const char *id)
{
    char key[KUBE_API_NAME_MAX];

    (void)snprintf(key, sizeof(key), USED_KEY, action, id);
    return kube_secret_has(seed, key);
}
