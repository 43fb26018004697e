/* Commands for the tokens of the cluster, and for invitations. */
#include <inttypes.h>
#include <string.h>

#include "base/utf8.h"
#include "client/c/call.h"
#include "command/cli_state.h"

enum { TEXT_BYTES_MAX = 8192, SECRET_BYTES_MAX = 4096, TIME_BYTES_MAX = 32, TOKEN_TEXT_MIN = 52 };

/* A secret that the cluster has made. */
struct cli_secret {
    char text[SECRET_BYTES_MAX];
    char expires[TIME_BYTES_MAX];  /* "" if the secret never expires */
    char bindings[TEXT_BYTES_MAX]; /* of a token, spelt as in the list of tokens */
};

/* Completes, sends and frees the request. With --json, prints the response. Returns true if the
 * caller has to print the secret, which is the member `name` of the response. */
static bool make_secret(struct cli_state *r, const char *path, struct text_buf *request,
                        const char *name, struct cli_secret *ret_secret)
{
    struct cli_body body;

    *ret_secret = (struct cli_secret){.text = ""};
    if (r->o->expires_s != 0) {
        if (request->len > 1) {
            text_put_string(request, ",");
        }
        call_put_number(request, "\"ttl_s\":", r->o->expires_s);
    }
    text_put_string(request, "}");
    if (cli_change(r, "POST", path, text_string(request), &body)) {
        (void)json_doc_string(&body.doc, 0, "expires", ret_secret->expires,
                              sizeof(ret_secret->expires));
        (void)json_doc_string(&body.doc, 0, "bindings", ret_secret->bindings,
                              sizeof(ret_secret->bindings));
        if (!json_doc_string(&body.doc, 0, name, ret_secret->text, sizeof(ret_secret->text)) ||
            !text_is_line(ret_secret->text) || !text_is_line(ret_secret->expires)) {
            cli_refuse_body(r);
        } else if (r->form == PRINT_JSON) {
            (void)fputs(text_string(&body.text), stdout);
        }
    }
    cli_free_body(&body);
    text_fini(request);
    return r->answer.result == CALLSIGN_DONE && r->form != PRINT_JSON;
}

enum callsign_result cli_member_invite(struct cli_state *r)
{
    struct cli_secret secret;
    struct text_buf request;

    text_init(&request, TEXT_BYTES_MAX);
    text_put_string(&request, "{");
    if (r->o->replace) {
        call_put_number(&request, "\"replace\":", r->o->node_id);
    }
    if (make_secret(r, "/api/cluster/invitations", &request, "invitation", &secret)) {
        if (r->form == PRINT_TABLE) {
            (void)printf("Run this on the new host, with its address, before %s:\n",
                         secret.expires);
        }
        (void)printf("callsignd join %s --address HOST\n", secret.text);
    }
    return cli_finish_quietly(r);
}

static void print_invitations(struct cli_state *r, const struct cli_body *page, bool first)
{
    static const char *const headings[] = {"ID", "STATE", "EXPIRES", "REPLACES", "TOKEN", NULL};
    static const char *const names[] = {"id", "state", "expires", "replace", "token_fingerprint",
                                        NULL};
    const struct cli_columns columns = {"invitations", names, headings};

    cli_print_page(r, page, first, &columns);
}

enum callsign_result cli_invitation_list(struct cli_state *r)
{
    if (cli_fetch_list(r, "/api/cluster/invitations?limit=100", "invitations", print_invitations) !=
        CALLSIGN_DONE) {
        return cli_fail(r);
    }
    return CALLSIGN_DONE;
}

/* Sends DELETE, and frees the path. */
static enum callsign_result revoke_at(struct cli_state *r, struct text_buf *path, const char *what)
{
    struct cli_body body;

    if (cli_change(r, "DELETE", text_string(path), "", &body)) {
        cli_pass_warning(&body);
    }
    cli_free_body(&body);
    text_fini(path);
    return cli_finish(r, "the %s is revoked", what);
}

enum callsign_result cli_invitation_revoke(struct cli_state *r)
{
    struct text_buf path;

    text_init(&path, TEXT_BYTES_MAX);
    call_put_number(&path, "/api/cluster/invitations/", r->o->node_id);
    return revoke_at(r, &path, "invitation");
}

/* Warns of each token that has the name of the new one, but not its bindings. */
static void compare_bindings(struct cli_state *r, const struct cli_body *page, bool first)
{
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "tokens");

    (void)first;
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        char name[CALLSIGN_NAME_MAX] = "", bindings[TEXT_BYTES_MAX] = "";

        (void)json_doc_string(doc, i, "name", name, sizeof(name));
        (void)json_doc_string(doc, i, "bindings", bindings, sizeof(bindings));
        if (strcmp(name, r->o->names[0]) == 0 && strcmp(bindings, r->new_bindings) != 0) {
            cli_warn("warning: an existing token of this name has other bindings",
                     bindings[0] != '\0' ? bindings : "none");
        }
    }
}

enum callsign_result cli_token_create(struct cli_state *r)
{
    struct text_buf request, bindings;
    struct cli_secret secret;

    for (int i = 0; i < r->o->names_count; i++) {
        const size_t len = strlen(r->o->names[i]);

        if (len == 0 || len > CALLSIGN_NAME_MAX || !utf8_valid(r->o->names[i], len)) {
            (void)call_finish(&r->answer, CALLSIGN_INVALID, "bad_request",
                              "an argument is empty, too long or not UTF-8");
            return cli_fail(r);
        }
    }
    text_init(&bindings, TEXT_BYTES_MAX);
    for (int i = 2; i < r->o->names_count; i++) {
        text_put_string(&bindings, r->o->names[i]);
        text_put_string(&bindings, " ");
    }
    text_init(&request, (size_t)8 * TEXT_BYTES_MAX);
    text_put_string(&request, "{\"name\":");
    text_put_json(&request, r->o->names[0]);
    text_put_string(&request, ",\"role\":");
    text_put_json(&request, r->o->names[1]);
    text_put_string(&request, ",\"bindings\":");
    text_put_json(&request, text_string(&bindings));
    text_fini(&bindings);
    if (make_secret(r, "/api/tokens", &request, "token", &secret)) {
        (void)printf("%s\n", secret.text);
    }
    if (r->answer.result == CALLSIGN_DONE) {
        /* The token exists, so a failure of the list must not change the result. */
        struct cli_state listing = {.c = r->c, .o = r->o, .new_bindings = secret.bindings};

        (void)cli_fetch_list(&listing, "/api/tokens?limit=100", "tokens", compare_bindings);
    }
    return cli_finish_quietly(r);
}

static void print_tokens(struct cli_state *r, const struct cli_body *page, bool first)
{
    enum { PLAIN_COLUMNS = 6 };
    const char *headings[] = {"FINGERPRINT", "NAME",     "ROLE",       "CREATED",
                              "EXPIRES",     "BINDINGS", "CREATED BY", "ITS FINGERPRINT",
                              NULL};
    const char *names[] = {"fingerprint", "name",     "role",       "created",
                           "expires",     "bindings", "created_by", "created_by_fingerprint",
                           NULL};
    const struct cli_columns columns = {"tokens", names, headings};

    /* The bindings have blanks, so scripts read them as the rest of the line. */
    if (r->form != PRINT_TABLE && !r->o->headers) {
        headings[PLAIN_COLUMNS] = NULL;
        names[PLAIN_COLUMNS] = NULL;
    }
    cli_print_page(r, page, first, &columns);
}

enum callsign_result cli_token_list(struct cli_state *r)
{
    /* The limit ensures that a page fits into a print_table. */
    (void)cli_fetch_list(r, "/api/tokens?limit=100", "tokens", print_tokens);
    return cli_finish_quietly(r);
}

enum callsign_result cli_token_revoke(struct cli_state *r)
{
    struct text_buf path;

    /* Refuse the secret token itself as the argument, because request paths are logged. */
    if (strncmp(r->o->name, "callsign_", strlen("callsign_")) == 0 &&
        strlen(r->o->name) >= TOKEN_TEXT_MIN) {
        (void)call_finish(
            &r->answer, CALLSIGN_INVALID, "bad_request",
            "give the name of the token, or its fingerprint: the first 16 digits of its SHA-256");
        return cli_fail(r);
    }
    text_init(&path, TEXT_BYTES_MAX);
    call_put_text(&path, "/api/tokens/", r->o->name);
    return revoke_at(r, &path, "token");
}
