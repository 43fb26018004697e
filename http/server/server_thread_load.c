/*
 * Reads the certificate, the tokens and the key for lunatic nodes into an HTTP thread.
 *
 * Each is replaced independently: a bad certificate must not keep a revoked token valid.
 */
#include <stdio.h>
#include <stdlib.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "http/control/sign.h"
#include "http/server/request.h"
#include "http/server/server_thread.h"
#include "http/watch/watches.h"

/* Rebuilds host.tokens. Ends the watches and lock requests that their token no longer permits. */
static void replace_tokens(struct server_thread *t)
{
    struct tokens *before = t->host.tokens;
    unsigned ended;

    t->host.tokens = token_vault_combine(t->file_tokens, &t->host.vault,
                                         service_time_s(t->host.service), &t->tokens_period);
    t->host.tokens_changes = t->host.vault_changes;
    if (before == NULL) {
        return; /* first load: no request has begun, and the thread may not be set up */
    }
    ended = watches_renew(&t->hub);
    request_renew_tokens(&t->host);
    tokens_release(before);
    if (ended > 0) {
        log_event(LOG_INFO, "watches_revoked", "watches=%u", ended);
    }
}

/* Whether a token has expired, or is valid again because the time was corrected. */
static bool has_left_period(const struct server_thread *t)
{
    const struct token_period *period = &t->tokens_period;
    uint64_t now_s;

    if (period->from_s == 0 && period->until_s == UINT64_MAX) {
        return false; /* saves reading the clock */
    }
    now_s = service_time_s(t->host.service);
    return now_s < period->from_s || now_s >= period->until_s;
}

void server_thread_follow_tokens(struct server_thread *t)
{
    if (t->file_tokens == NULL) {
        return;
    }
    exchange_refresh_vault(&t->host);
    if (t->host.tokens_changes != t->host.vault_changes || has_left_period(t)) {
        replace_tokens(t);
    }
}

/* Without a signal, nothing says that the writer of the token file has finished. An empty file
 * would lock all clients out, and a line that is cut short could lack its bindings. */
static enum err check_complete(const struct server_thread *t, char *errmsg, size_t errmsg_len)
{
    const struct filewatch_reader *reader = &t->files[SERVER_FILE_TOKENS];
    const char *path = t->host.config->token_file;
    const char *fault = NULL;
    struct file_content f;
    const enum err err = file_read(path, true, &f, errmsg, errmsg_len);

    if (err != ERR_OK) {
        return err;
    }
    if (f.len == 0) {
        fault = "is empty";
    } else if (f.bytes[f.len - 1] != '\n' && filewatch_is_in_place(reader, 0)) {
        fault = "does not end with a newline";
    } else if (!filewatch_is_settled(reader)) {
        fault = "changed while it was read";
    }
    file_free(&f);
    if (fault == NULL) {
        return ERR_OK;
    }
    (void)snprintf(errmsg, errmsg_len,
                   "%s %s, and may be half written: send SIGHUP if it is complete", path, fault);
    return ERR_CONFIG;
}

static enum err load_tokens(struct server_thread *t, bool is_automatic, char *errmsg,
                            size_t errmsg_len)
{
    const char *path = t->host.config->token_file;
    struct tokens *tokens = NULL;
    enum err err;

    if (path == NULL) {
        return ERR_OK;
    }
    err = tokens_load(path, errmsg, errmsg_len, &tokens);
    if (err != ERR_OK) {
        return err;
    }
    if (is_automatic && tokens_digest(tokens) != tokens_digest(t->file_tokens)) {
        err = check_complete(t, errmsg, errmsg_len);
    }
    if (err != ERR_OK) {
        tokens_release(tokens);
        return err;
    }
    metrics_set(&t->host.metrics.tokens_digest, tokens_digest(tokens));
    tokens_release(t->file_tokens);
    t->file_tokens = tokens;
    replace_tokens(t);
    return ERR_OK;
}

static enum err load_certificate(struct server_thread *t, char *errmsg, size_t errmsg_len)
{
    const struct http_config *config = t->host.config;
    struct tls_identity *identity = NULL;
    enum err err;

    if (config->cert_file == NULL) {
        return ERR_OK;
    }
    err = tls_load(config->cert_file, config->key_file, errmsg, errmsg_len, &identity);
    if (err == ERR_OK) {
        err = tls_store_judge(&t->tls, identity, errmsg, errmsg_len);
    }
    if (err != ERR_OK) {
        tls_free(identity);
        return err;
    }
    tls_store_replace(&t->tls, identity, t->host.conns.now_ms);
    metrics_set(&t->host.metrics.cert_not_after, (uint64_t)tls_not_after(identity));
    return ERR_OK;
}

static enum err load_authority(struct server_thread *t, char *errmsg, size_t errmsg_len)
{
    const char *path = t->host.config->node_ca_key;
    struct sign_authority *key = NULL;
    enum err err;

    if (path == NULL) {
        return ERR_OK;
    }
    err = control_thread_load(path, errmsg, errmsg_len, &key);
    if (key != NULL) {
        sign_authority_free(t->host.control.file);
        t->host.control.file = key;
    }
    return err;
}

static enum err load_file(struct server_thread *t, enum server_file file, bool is_automatic,
                          char *errmsg, size_t errmsg_len)
{
    enum err err = ERR_OK;
    bool has_failure = false;

    filewatch_begin(&t->files[file]);
    switch (file) {
    case SERVER_FILE_CERTIFICATE:
        err = load_certificate(t, errmsg, errmsg_len);
        break;
    case SERVER_FILE_TOKENS:
        err = load_tokens(t, is_automatic, errmsg, errmsg_len);
        break;
    case SERVER_FILE_NODE_CA:
        err = load_authority(t, errmsg, errmsg_len);
        break;
    }
    filewatch_end(&t->files[file], err == ERR_OK);
    for (unsigned i = 0; i < SERVER_FILES; i++) {
        has_failure = has_failure || t->files[i].failures > 0;
    }
    metrics_set(&t->host.metrics.reload_failed, has_failure);
    return err;
}

enum err server_thread_load(struct server_thread *t, char *errmsg, size_t errmsg_len)
{
    size_t len = 0;

    for (unsigned i = 0; i < SERVER_FILES; i++) {
        char why[512] = "";

        if (load_file(t, i, false, why, sizeof(why)) != ERR_OK && len < errmsg_len) {
            len +=
                (size_t)snprintf(errmsg + len, errmsg_len - len, "%s%s", len > 0 ? "; " : "", why);
        }
    }
    return len > 0 ? ERR_CONFIG : ERR_OK;
}

/* Only the first thread logs success, but each thread logs its failures. */
static void log_reload(struct server_thread *t, enum err err, const char *why)
{
    if (err != ERR_OK) {
        log_event(LOG_ERROR, "http_reload_failed", "why=%s action=%s", LOG_Q(why),
                  LOG_Q("correct the file; until then the previous one is used"));
    } else if (t->host.all_metrics[0] == &t->host.metrics) {
        size_t tokens = 0;

        if (t->file_tokens != NULL) {
            tokens = tokens_count(t->file_tokens);
        }
        log_event(LOG_INFO, "http_reloaded", "tokens=%zu not_after=%s", tokens,
                  log_utc((int64_t)atomic_load_explicit(&t->host.metrics.cert_not_after,
                                                        memory_order_relaxed)));
    }
}

void server_thread_load_again(struct server_thread *t)
{
    char why[1024] = "";
    const enum err err = server_thread_load(t, why, sizeof(why));

    log_reload(t, err, why);
}

void server_thread_follow_files(struct server_thread *t)
{
    for (unsigned i = 0; i < SERVER_FILES; i++) {
        struct filewatch_reader *reader = &t->files[i];
        char why[512] = "";
        enum err err;

        if (!filewatch_is_due(reader) || !filewatch_is_settled(reader)) {
            continue;
        }
        err = load_file(t, i, true, why, sizeof(why));
        if (reader->failures <= 1) { /* a failed retry is not logged */
            log_reload(t, err, why);
        }
    }
}

enum err server_thread_check(const struct http_config *config, char *errmsg, size_t errmsg_len)
{
    struct server_thread *t = mem_zalloc(1, sizeof(*t));
    enum err err;

    t->host.config = config;
    err = server_thread_load(t, errmsg, errmsg_len);
    if (err == ERR_OK) {
        const char *fault = tls_fault(t->tls.current);

        (void)snprintf(errmsg, errmsg_len, "%s", fault != NULL ? fault : "");
    }
    tls_store_fini(&t->tls);
    tokens_release(t->host.tokens);
    tokens_release(t->file_tokens);
    sign_authority_free(t->host.control.file);
    free(t);
    return err;
}
