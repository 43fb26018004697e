#include "command/ca_file.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/decimal.h"
#include "base/file.h"
#include "client/c/text.h"
#include "trust/certify.h"

#define PEM_BEGIN "-----BEGIN CERTIFICATE-----"
#define PEM_END   "-----END CERTIFICATE-----"

enum { PIECE_BYTES = 8192, NAME_BYTES_MAX = 64 };

/* --- Reading ------------------------------------------------------------------------- */

/* A certificate in a text. */
struct ca_file_item {
    const char *begin, *end; /* the range includes the line breaks after the certificate */
    char cluster[CERTIFY_CLUSTER_MAX]; /* the cluster that the certificate names, or "" */
    uint64_t generation;               /* 0 if the certificate is not the CA of a managed cluster */
};

static uint64_t read_generation(gnutls_x509_crt_t certificate)
{
    const size_t prefix_len = strlen(CERTIFY_CA_PREFIX);
    char name[NAME_BYTES_MAX];
    size_t len = sizeof(name);
    uint64_t generation = 0;

    if (gnutls_x509_crt_get_dn_by_oid(certificate, GNUTLS_OID_X520_COMMON_NAME, 0, 0, name, &len) !=
        0) {
        return 0;
    }
    if (strncmp(name, CERTIFY_CA_PREFIX, prefix_len) == 0) {
        (void)decimal_parse(name + prefix_len, len - prefix_len, &generation);
    }
    return generation;
}

static void read_names(struct ca_file_item *item)
{
    const gnutls_datum_t in = {(unsigned char *)(uintptr_t)item->begin,
                               (unsigned)(item->end - item->begin)};
    gnutls_x509_crt_t certificate;

    if (gnutls_x509_crt_init(&certificate) != 0) {
        return;
    }
    if (gnutls_x509_crt_import(certificate, &in, GNUTLS_X509_FMT_PEM) == 0) {
        item->generation = read_generation(certificate);
        if (!certify_get_cluster(certificate, item->cluster)) {
            item->cluster[0] = '\0';
        }
    }
    gnutls_x509_crt_deinit(certificate);
}

/* Finds the first certificate in the text. Returns false if there is none. */
static bool find_item(const char *text, struct ca_file_item *ret_item)
{
    const char *begin = strstr(text, PEM_BEGIN);
    const char *end;

    if (begin == NULL) {
        return false;
    }
    end = strstr(begin, PEM_END);
    if (end == NULL) {
        return false;
    }
    end += strlen(PEM_END);
    end += strspn(end, "\r\n");
    *ret_item = (struct ca_file_item){.begin = begin, .end = end};
    read_names(ret_item);
    return true;
}

/* Appends the file to `text`. On failure, returns false and sets errno. */
static bool read_text(const char *path, struct text_buf *text)
{
    FILE *file = fopen(path, "re");
    char piece[PIECE_BYTES];
    bool is_read;
    size_t n;

    if (file == NULL) {
        return false;
    }
    errno = EFBIG;
    while ((n = fread(piece, 1, sizeof(piece), file)) > 0 && !text->failed) {
        text_put(text, piece, n);
    }
    is_read = ferror(file) == 0 && !text->failed;
    (void)fclose(file);
    return is_read;
}

/* --- Updating ------------------------------------------------------------------------ */

/* Copies `old` to `out`, except for the certificates of `cluster`. */
static void keep_others(const char *old, const char *cluster, struct text_buf *out)
{
    struct ca_file_item item;

    for (; find_item(old, &item); old = item.end) {
        const bool is_ours = strcmp(item.cluster, cluster) == 0;
        const char *kept_end = is_ours ? item.begin : item.end;

        text_put(out, old, (size_t)(kept_end - old));
    }
    text_put_string(out, old);
    if (out->len > 0 && out->data[out->len - 1] != '\n') {
        text_put_string(out, "\n");
    }
}

/* Rewrites the file with `pem` as the certificates of `cluster`. On failure, returns false and sets
 * errno. */
static bool replace_certificates(const char *path, const char *old, const char *cluster,
                                 const char *pem)
{
    struct text_buf made;
    bool is_done = true;

    text_init(&made, FILE_BYTES_MAX);
    keep_others(old, cluster, &made);
    text_put_string(&made, pem);
    if (made.failed) {
        errno = EFBIG;
        is_done = false;
    } else if (strcmp(old, text_string(&made)) != 0) {
        is_done = file_rewrite(path, made.data, made.len);
    }
    text_fini(&made);
    return is_done;
}

const char *ca_file_update(const char *path, const char *pem)
{
    struct ca_file_item first;
    struct text_buf old;
    const char *why = NULL;

    if (!find_item(pem, &first) || first.cluster[0] == '\0') {
        return "the response has no certificates";
    }
    text_init(&old, FILE_BYTES_MAX);
    if (!read_text(path, &old) ||
        !replace_certificates(path, text_string(&old), first.cluster, pem)) {
        why = strerror(errno);
    }
    text_fini(&old);
    return why;
}

/* --- Following the replica on this host ------------------------------------------------ */

/* Returns a number that rises with each step of a rotation: a new CA is added, and later the old
 * one is dropped. Returns 0 if `text` has no CA of this cluster. */
static uint64_t measure_progress(const char *text, const char *cluster)
{
    struct ca_file_item item;
    uint64_t newest = 0;
    unsigned count = 0;

    for (; find_item(text, &item); text = item.end) {
        if (strcmp(item.cluster, cluster) != 0) {
            continue;
        }
        count++;
        if (item.generation > newest) {
            newest = item.generation;
        }
    }
    if (count == 1) {
        return 2 * newest + 1;
    }
    return 2 * newest;
}

/* Finds the replica's ca.crt. Files of release 0.3.0 do not name it, so they get a default. */
static void find_source(const char *text, char ret_path[PATH_MAX])
{
    const size_t prefix_len = strlen(CERTIFY_SOURCE_PREFIX);
    const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");

    if (strncmp(text, CERTIFY_SOURCE_PREFIX, prefix_len) == 0) {
        text += prefix_len;
        (void)snprintf(ret_path, PATH_MAX, "%.*s", (int)strcspn(text, "\r\n"), text);
    } else if (geteuid() == 0 || home == NULL) {
        (void)snprintf(ret_path, PATH_MAX, "/var/lib/callsignd/ca.crt");
    } else if (state != NULL && state[0] == '/') {
        (void)snprintf(ret_path, PATH_MAX, "%s/callsignd/data/ca.crt", state);
    } else {
        (void)snprintf(ret_path, PATH_MAX, "%s/.local/state/callsignd/data/ca.crt", home);
    }
}

/* Whether the file name begins with `cluster`. `callsignd init` names its files in this way. */
static bool is_named_after(const char *path, const char *cluster)
{
    const char *slash = strrchr(path, '/');
    const char *name = slash != NULL ? slash + 1 : path;

    return strncmp(name, cluster, strlen(cluster)) == 0;
}

/* Whether only root or this user can have created the directory of `source`. A profile may have
 * been copied to a machine on which any user could create that path. */
static bool is_protected(const char *source)
{
    char path[PATH_MAX];
    struct stat st;
    char *slash;

    (void)snprintf(path, sizeof(path), "%s", source);
    /* The file and its directory may belong to the user of the replica. */
    for (unsigned depth = 0; (slash = strrchr(path, '/')) != NULL; depth++) {
        *slash = '\0';
        if (lstat(slash == path ? "/" : path, &st) != 0) {
            return false;
        }
        if (st.st_uid == 0 || st.st_uid == geteuid()) {
            return S_ISLNK(st.st_mode) || (st.st_mode & S_IWOTH) == 0;
        }
        if (depth > 0) {
            return false;
        }
    }
    return false;
}

static void follow_source(const char *path, const char *own, const char *cluster)
{
    char source[PATH_MAX];
    struct text_buf newer;

    find_source(own, source);
    text_init(&newer, FILE_BYTES_MAX);
    if (is_protected(source) && read_text(source, &newer) &&
        measure_progress(text_string(&newer), cluster) > measure_progress(own, cluster)) {
        (void)replace_certificates(path, own, cluster, text_string(&newer));
    }
    text_fini(&newer);
}

void ca_file_follow_replica(const char *path)
{
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    struct ca_file_item first;
    struct text_buf own;

    if (!is_named_after(path, "callsign-")) {
        return;
    }
    (void)pthread_mutex_lock(&lock);
    text_init(&own, FILE_BYTES_MAX);
    if (read_text(path, &own) && find_item(text_string(&own), &first)) {
        if (first.generation != 0 && is_named_after(path, first.cluster)) {
            follow_source(path, text_string(&own), first.cluster);
        }
    }
    text_fini(&own);
    (void)pthread_mutex_unlock(&lock);
}
