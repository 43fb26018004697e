#include "client/c/net/credentials.h"

#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

#include "client/c/net/attempt.h"

enum { FILES_N = 4 };

struct credentials {
    const struct channel_config *config;
    /* When each file was last changed, as of credentials_new(); in the order of list_files(). */
    int64_t first_ns[FILES_N];
    pthread_mutex_t lock; /* protects `token` */
    char token[TOKEN_FILE_MAX];
};

static int64_t to_ns(struct timespec t)
{
    return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

/* Returns when the file was last changed, or -1 if it is missing. */
static int64_t read_change_ns(const char *path)
{
    struct stat status;

    if (path == NULL || stat(path, &status) != 0) {
        return -1;
    }
    return to_ns(status.st_ctim);
}

/* The file of the token is the last one. */
static void list_files(const struct channel_config *config, const char *ret_paths[FILES_N])
{
    ret_paths[0] = config->ca_file;
    ret_paths[1] = config->cert_file;
    ret_paths[2] = config->key_file;
    ret_paths[3] = config->token_file;
}

struct credentials *credentials_new(const struct channel_config *config)
{
    struct credentials *k = calloc(1, sizeof(*k));
    const char *paths[FILES_N];

    if (k == NULL) {
        return NULL;
    }
    k->config = config;
    list_files(config, paths);
    for (size_t i = 0; i < FILES_N; i++) {
        k->first_ns[i] = read_change_ns(paths[i]);
    }
    (void)pthread_mutex_init(&k->lock, NULL);
    if (config->token != NULL) {
        (void)snprintf(k->token, sizeof(k->token), "%s", config->token);
    }
    return k;
}

void credentials_free(struct credentials *k)
{
    if (k != NULL) {
        (void)pthread_mutex_destroy(&k->lock);
        free(k);
    }
}

void credentials_read_token(struct credentials *k, char ret_token[TOKEN_FILE_MAX])
{
    const char *wrong = token_file_read(k->config->token_file, ret_token);

    (void)pthread_mutex_lock(&k->lock);
    if (wrong == NULL) {
        (void)snprintf(k->token, sizeof(k->token), "%s", ret_token);
    } else {
        (void)snprintf(ret_token, TOKEN_FILE_MAX, "%s", k->token);
    }
    (void)pthread_mutex_unlock(&k->lock);
}

/* The clock of a file server may be ahead, so a time in the near future is recent as well. */
static bool is_changing(const char *path, int64_t first_ns)
{
    const int64_t change_ns = read_change_ns(path);
    struct timespec now;

    if (change_ns == first_ns) {
        return false;
    }
    if (change_ns < 0) {
        return true;
    }
    (void)clock_gettime(CLOCK_REALTIME, &now);
    return llabs(to_ns(now) - change_ns) / 1000000 < CREDENTIALS_SETTLE_MS;
}

bool credentials_are_changing(const struct credentials *k, const struct channel_answer *failed)
{
    const char *paths[FILES_N];

    list_files(k->config, paths);
    for (size_t i = 0; i < FILES_N; i++) {
        const bool is_suspect = i == FILES_N - 1 ? failed->unauthorized : failed->untrusted;

        if (is_suspect && is_changing(paths[i], k->first_ns[i])) {
            return true;
        }
    }
    return false;
}
