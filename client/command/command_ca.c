/* Commands for the CA of a managed cluster. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "client/call.h"
#include "client/command/command_state.h"
#include "trust/certify.h"

#define CA_PATH   "/api/cluster/ca"
#define PEM_BEGIN "-----BEGIN CERTIFICATE-----"
#define PEM_END   "-----END CERTIFICATE-----"

enum { PEM_BYTES_MAX = 8192, WORD_MAX = 32 };

/* --- The file of --ca ---------------------------------------------------------------- */

/* The cluster of the first certificate in the text; false: it has none. */
static bool find_cluster(const char *pem, size_t len, char ret_cluster[CERTIFY_CLUSTER_MAX])
{
    const gnutls_datum_t in = {(unsigned char *)(uintptr_t)pem, (unsigned)len};
    gnutls_x509_crt_t certificate;
    bool is_found;

    if (gnutls_x509_crt_init(&certificate) != 0) {
        return false;
    }
    is_found = gnutls_x509_crt_import(certificate, &in, GNUTLS_X509_FMT_PEM) == 0 &&
               certify_get_cluster(certificate, ret_cluster);
    gnutls_x509_crt_deinit(certificate);
    return is_found;
}

/* Copies all but the certificates of this cluster: the file may serve others too. */
static void keep_others(const char *old, const char *cluster, struct text_buf *out)
{
    const char *begin, *end;

    while ((begin = strstr(old, PEM_BEGIN)) != NULL && (end = strstr(begin, PEM_END)) != NULL) {
        char own[CERTIFY_CLUSTER_MAX];
        bool is_ours;

        end += strlen(PEM_END);
        end += strspn(end, "\r\n");
        is_ours = find_cluster(begin, (size_t)(end - begin), own) && strcmp(own, cluster) == 0;
        text_put(out, old, (size_t)((is_ours ? begin : end) - old));
        old = end;
    }
    text_put_string(out, old);
    if (out->len > 0 && out->data[out->len - 1] != '\n') {
        text_put_string(out, "\n");
    }
}

static bool read_text(const char *path, struct text_buf *text)
{
    FILE *file = fopen(path, "re");
    char piece[PEM_BYTES_MAX];
    bool is_read;
    size_t n;

    if (file == NULL) {
        return false;
    }
    while ((n = fread(piece, 1, sizeof(piece), file)) > 0 && !text->failed) {
        text_put(text, piece, n);
    }
    is_read = ferror(file) == 0 && !text->failed;
    (void)fclose(file);
    return is_read;
}

/* False with errno. A link is followed. */
static bool update_file(const char *link, const char *cluster, const char *pem)
{
    char path[PATH_MAX];
    struct text_buf old, made;
    const char *name = NULL;
    struct stat st;
    bool is_done;
    int fd = -1;

    text_init(&old, FILE_BYTES_MAX);
    text_init(&made, FILE_BYTES_MAX);
    errno = EFBIG;
    is_done = realpath(link, path) != NULL && stat(path, &st) == 0 && read_text(path, &old);
    keep_others(text_string(&old), cluster, &made);
    text_put_string(&made, pem);
    if (is_done && strcmp(text_string(&old), text_string(&made)) != 0) {
        fd = made.failed ? -1 : file_open_parent(path, &name);
        is_done = fd >= 0 && file_replace(fd, name, made.data, made.len, st.st_mode & 0777);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    text_fini(&old);
    text_fini(&made);
    return is_done;
}

/* Returns what is wrong, or NULL. */
static const char *store_certificates(const struct command_state *r, const struct json_doc *doc)
{
    char pem[PEM_BYTES_MAX], cluster[CERTIFY_CLUSTER_MAX];

    if (r->o->ca_file == NULL || strncmp(r->answer.endpoint, "https:", strlen("https:")) != 0) {
        return "this takes https and --ca FILE";
    }
    if (!json_doc_string(doc, 0, "certificates", pem, sizeof(pem)) ||
        !find_cluster(pem, strlen(pem), cluster)) {
        return "the response has no certificates";
    }
    return update_file(r->o->ca_file, cluster, pem) ? NULL : strerror(errno);
}

/* --- Commands ------------------------------------------------------------------------ */

static void print_phase(const struct command_state *r, const struct command_body *body)
{
    const struct json_doc *doc = &body->doc;
    const unsigned list = json_doc_member(doc, 0, "waits_for");
    char phase[WORD_MAX] = "", time[WORD_MAX];

    if (r->form == PRINT_JSON) {
        (void)fputs(text_string(&body->text), stdout);
        return;
    }
    (void)json_doc_string(doc, 0, "phase", phase, sizeof(phase));
    print_visible(stdout, phase);
    (void)putchar('\n');
    if (r->form == PRINT_TABLE && json_doc_string(doc, 0, "switch_time", time, sizeof(time))) {
        (void)printf("Each client needs the new CA before ");
        print_visible(stdout, time);
        (void)printf(": run 'callsign ca update' there.\n");
    }
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        uint64_t id = 0;

        (void)json_doc_u64(doc, i, "id", &id);
        (void)printf("waits for replica %" PRIu64 "\n", id);
    }
}

enum callsign_result command_ca_status(struct command_state *r)
{
    struct command_body body;

    if (command_fetch(r, CA_PATH, &body)) {
        print_phase(r, &body);
    }
    command_free_body(&body);
    return r->answer.result == CALLSIGN_DONE ? CALLSIGN_DONE : command_fail(r);
}

enum callsign_result command_ca_update(struct command_state *r)
{
    struct command_body body;
    const char *why = command_fetch(r, CA_PATH, &body) ? store_certificates(r, &body.doc) : NULL;

    command_free_body(&body);
    return why != NULL ? command_fail_here(r, "the file of --ca was not updated", why)
                       : command_finish(r, "%s is up to date", r->o->ca_file);
}

/* The rotation has begun even if the file cannot be written, so that is only a warning. */
enum callsign_result command_ca_rotate(struct command_state *r)
{
    char request[2 * WORD_MAX] = "{}";
    struct command_body body;

    if (r->o->has_grace) {
        (void)snprintf(request, sizeof(request), "{\"grace_s\":%" PRIu64 "}", r->o->grace_s);
    }
    if (command_change(r, "POST", CA_PATH, request, &body)) {
        const char *why = store_certificates(r, &body.doc);

        if (why != NULL) {
            command_warn("this client does not have the new CA yet; each replica has it in ca.crt",
                         why);
        }
        print_phase(r, &body);
    }
    command_free_body(&body);
    return r->answer.result == CALLSIGN_DONE ? CALLSIGN_DONE : command_fail(r);
}
