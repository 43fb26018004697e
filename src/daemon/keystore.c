/*
 * The file `vault`: MAGIC, u32 CRC32C of the rest, the vault as in a snapshot.
 */
#include "daemon/keystore.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/address.h"
#include "base/buf.h"
#include "base/crc32c.h"
#include "base/file.h"
#include "base/mem.h"
#include "daemon/config.h"
#include "raft_fsm/vault.h"
#include "trust/ca.h"

#define MAGIC "CSVAULT1"

/* A name in the certificates of all replicas, for proxies such as HAProxy that cannot verify an IP
 * address. It identifies the cluster, because the CA signs only for its replicas. */
#define SHARED_HOST "callsign.internal"

enum {
    MAGIC_BYTES = sizeof MAGIC - 1,
    HEAD_BYTES = MAGIC_BYTES + 4,
    PEM_BYTES_MAX = 32 << 10, /* enough for a certificate with CONFIG_NAMES_MAX names */
    PATH_BYTES_MAX = DATADIR_PATH_BYTES_MAX + 32,
};

static void name_file(const struct config *c, char **option, const char *name)
{
    char path[PATH_BYTES_MAX];

    if ((*option)[0] == '\0') {
        (void)snprintf(path, sizeof path, "%s/%s", c->data_dir, name);
        free(*option);
        *option = mem_string(path);
    }
}

void keystore_name_files(struct config *c)
{
    if (c->managed) {
        name_file(c, &c->peer_cert, KEYSTORE_IDENTITY);
        name_file(c, &c->http_cert, KEYSTORE_IDENTITY);
        name_file(c, &c->peer_ca, KEYSTORE_TRUSTED);
        name_file(c, &c->token_file, KEYSTORE_TOKENS);
    }
}

/* Replaces the file `name` in `dir`. Always wipes and frees `content`. */
static enum err write_file(const char *dir, const char *name, struct buf *content, char *why)
{
    const int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const bool is_done = fd >= 0 && file_replace(fd, name, content->data, content->len, 0600);

    if (!is_done) {
        (void)snprintf(why, KEYSTORE_WHY_MAX, "cannot write %s/%s: %s", dir, name, strerror(errno));
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    explicit_bzero(content->data, content->len);
    buf_fini(content);
    return is_done ? ERR_OK : ERR_STORAGE;
}

/* --- The vault --------------------------------------------------------------------- */

enum err keystore_parse(const void *bytes, size_t n, struct vault *ret_vault)
{
    struct cursor in;
    const uint8_t *magic;
    uint32_t crc;

    cursor_init(&in, bytes, n);
    magic = cursor_bytes(&in, MAGIC_BYTES);
    crc = cursor_u32(&in);
    if (in.bad || memcmp(magic, MAGIC, MAGIC_BYTES) != 0 ||
        crc != crc32c(0, in.at, cursor_left(&in))) {
        return ERR_MALFORMED;
    }
    return vault_read(&in, ret_vault);
}

enum err keystore_read(const char *dir, struct vault *ret_vault, char *why)
{
    char path[PATH_BYTES_MAX];
    struct file_content f;
    enum err err;

    (void)snprintf(path, sizeof path, "%s/" KEYSTORE_VAULT, dir);
    if (access(path, F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR)) {
        return ERR_OK;
    }
    if (file_read(path, false, &f, why, KEYSTORE_WHY_MAX) != ERR_OK) {
        return ERR_STORAGE;
    }
    err = keystore_parse(f.bytes, f.len, ret_vault);
    file_free(&f);
    if (err != ERR_OK) {
        (void)snprintf(why, KEYSTORE_WHY_MAX, "%s is damaged: copy the file from another replica",
                       path);
        return ERR_STORAGE;
    }
    return ERR_OK;
}

enum err keystore_write(const char *dir, const struct vault *vault, char *why)
{
    struct buf out;

    buf_init(&out, FILE_BYTES_MAX);
    buf_put_string(&out, MAGIC);
    buf_put_u32(&out, 0);
    vault_write(vault, &out);
    buf_patch_u32(&out, MAGIC_BYTES, crc32c(0, out.data + HEAD_BYTES, out.len - HEAD_BYTES));
    return write_file(dir, KEYSTORE_VAULT, &out, why);
}

/* --- Certificates ------------------------------------------------------------------ */

/* Appends the host names for the certificate, and a NUL. They include the listening address, which
 * clients on the replica's own network may use. */
static void put_hosts(const struct config *c, struct buf *out)
{
    struct address advertised = {.host = ""}, listening;
    char peer[ADDRESS_TEXT_MAX];
    const char *http = config_http_address(c);

    config_peer_address(c, peer);
    if (address_parse(config_is_wildcard(http) ? peer : http, &advertised)) {
        buf_printf(out, "%s,", advertised.host);
    }
    if (address_parse(c->http, &listening) && !address_is_wildcard(&listening) &&
        strcmp(listening.host, advertised.host) != 0) {
        buf_printf(out, "%s,", listening.host);
    }
    buf_put_string(out, SHARED_HOST ",");
    buf_put(out, c->http_names, strlen(c->http_names) + 1);
}

bool keystore_issue(const struct config *c, const struct ca *ca, int64_t now_s, struct buf *out)
{
    struct ca_replica replica = {.id = c->id, .now_s = now_s, .valid_s = c->certificate_lifetime_s};
    struct buf hosts;
    bool is_issued;

    buf_init(&hosts, PEM_BYTES_MAX);
    put_hosts(c, &hosts);
    replica.hosts = (const char *)hosts.data;
    is_issued = ca_issue(ca, &replica, out);
    buf_fini(&hosts);
    return is_issued;
}

/* Writes the trusted CAs first: a certificate must not be presented before its CA is trusted. */
enum err keystore_install(const struct config *c, const struct ca *ca, int64_t now_s, char *why)
{
    struct buf trusted, identity;
    enum err err = ERR_STORAGE;

    buf_init(&trusted, PEM_BYTES_MAX);
    buf_init(&identity, PEM_BYTES_MAX);
    ca_put_trusted(ca, &trusted);
    if (!keystore_issue(c, ca, now_s, &identity)) {
        (void)snprintf(why, KEYSTORE_WHY_MAX, "the CA cannot sign a certificate for %.300s %.800s",
                       config_http_address(c), c->http_names);
    } else if (write_file(c->data_dir, KEYSTORE_TRUSTED, &trusted, why) == ERR_OK) {
        err = write_file(c->data_dir, KEYSTORE_IDENTITY, &identity, why);
    }
    buf_fini(&trusted);
    buf_fini(&identity);
    return err;
}
