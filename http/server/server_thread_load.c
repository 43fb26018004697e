/*
 * Reads the certificate, the tokens and the key for lunatic nodes into an HTTP thread.
 *
 * Each is replaced independently: a bad certificate must not keep a revoked token valid.
 */
#include <stdio.h>
#include <stdlib.h>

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

static enum err load_tokens(struct server_thread *t, char *errmsg, size_t errmsg_len)
{
    const char *path = t->host.config->token_file;
    struct tokens *tokens = NULL;
    enum err err;

    if (path == NULL) {
        return ERR_OK;
    }
    err = tokens_load(path, errmsg, errmsg_len, &tokens);
    if (tokens != NULL) {
        metrics_set(&t->host.metrics.tokens_digest, tokens_digest(tokens));
        tokens_release(t->file_tokens);
        t->file_tokens = tokens;
        replace_tokens(t);
    }
    return err;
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

enum err server_thread_load(struct server_thread *t, char *errmsg, size_t errmsg_len)
{
    static enum err (*const loads[])(struct server_thread *, char *,
                                     size_t) = {load_certificate, load_tokens, load_authority};
    size_t len = 0;

    for (size_t i = 0; i < sizeof(loads) / sizeof(loads[0]); i++) {
        char why[512] = "";

        if (loads[i](t, why, sizeof(why)) != ERR_OK && len < errmsg_len) {
            len +=
                (size_t)snprintf(errmsg + len, errmsg_len - len, "%s%s", len > 0 ? "; " : "", why);
        }
    }
    metrics_set(&t->host.metrics.reload_failed, len > 0);
    return len > 0 ? ERR_CONFIG : ERR_OK;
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
