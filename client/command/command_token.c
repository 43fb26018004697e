/* Commands for the tokens of the cluster, and for invitations. */
#include <inttypes.h>
#include <string.h>

#include "base/utf8.h"
#include "client/call.h"
#include "client/command/command_state.h"
#include "client/command/print_table.h"

enum { TEXT_BYTES_MAX = 8192, SECRET_BYTES_MAX = 4096, TIME_BYTES_MAX = 32, TOKEN_TEXT_MIN = 52 };

static const char *const members[] = {"fingerprint", "name",    "role",
                                      "created",     "expires", "bindings"};

enum { MEMBERS_N = sizeof(members) / sizeof(members[0]) };

/* A secret that the cluster has made. */
struct command_secret {
    char text[SECRET_BYTES_MAX];
    char expires[TIME_BYTES_MAX]; /* "": never */
};

/* Completes and frees the request, and sends it. With --json it prints the response. True: the
 * caller has to print the secret, which is the member `name`. */
static bool make_secret(struct command_state *r, const char *path, struct text_buf *request,
                        const char *name, struct command_secret *ret_secret)
{
    struct command_body body;

    *ret_secret = (struct command_secret){.text = ""};
    if (r->o->expires_s != 0) {
        call_put_number(request, request->len > 1 ? ",\"ttl_s\":" : "\"ttl_s\":", r->o->expires_s);
    }
    text_put_string(request, "}");
    if (command_change(r, "POST", path, text_string(request), &body)) {
        (void)json_doc_string(&body.doc, 0, "expires", ret_secret->expires,
                              sizeof(ret_secret->expires));
        if (!json_doc_string(&body.doc, 0, name, ret_secret->text, sizeof(ret_secret->text)) ||
            !text_is_line(ret_secret->text) || !text_is_line(ret_secret->expires)) {
            command_refuse_body(r);
        } else if (r->form == PRINT_JSON) {
            (void)fputs(text_string(&body.text), stdout);
        }
    }
    command_free_body(&body);
    text_fini(request);
    return r->answer.result == CALLSIGN_DONE && r->form != PRINT_JSON;
}

enum callsign_result command_member_invite(struct command_state *r)
{
    struct command_secret secret;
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
    return r->answer.result == CALLSIGN_DONE ? CALLSIGN_DONE : command_fail(r);
}

enum callsign_result command_token_create(struct command_state *r)
{
    struct text_buf request, bindings;
    struct command_secret secret;

    for (int i = 0; i < r->o->names_count; i++) {
        const size_t len = strlen(r->o->names[i]);

        if (len == 0 || len > CALLSIGN_NAME_MAX || !utf8_valid(r->o->names[i], len)) {
            (void)call_finish(&r->answer, CALLSIGN_INVALID, "bad_request",
                              "an argument is empty, too long or not UTF-8");
            return command_fail(r);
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
    return r->answer.result == CALLSIGN_DONE ? CALLSIGN_DONE : command_fail(r);
}

static void print_tokens(struct command_state *r, const struct command_body *page, bool first)
{
    static const char *const headings[MEMBERS_N + 1] = {"FINGERPRINT", "NAME",    "ROLE",
                                                        "CREATED",     "EXPIRES", "BINDINGS"};
    static struct print_table t;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "tokens");

    print_table_begin(&t, headings);
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE && !print_table_is_full(&t);
         i = json_doc_after(doc, list, i)) {
        for (unsigned m = 0; m < MEMBERS_N; m++) {
            char text[TEXT_BYTES_MAX] = "";

            (void)json_doc_string(doc, i, members[m], text, sizeof(text));
            print_table_text(&t, m, text);
        }
        print_table_row(&t);
        if (r->form == PRINT_JSON) {
            (void)printf("{%.*s}\n", (int)doc->nodes[i].text.raw_len, doc->nodes[i].text.raw);
        }
    }
    if (r->form != PRINT_JSON) {
        print_use_headers(r->o->headers && first); /* not on each page */
        print_rows_of(stdout, r->form, &t);
    }
}

enum callsign_result command_token_list(struct command_state *r)
{
    /* Less than a print_table. */
    return command_fetch_list(r, "/api/tokens?limit=100", "tokens", print_tokens) == CALLSIGN_DONE
               ? CALLSIGN_DONE
               : command_fail(r);
}

enum callsign_result command_token_revoke(struct command_state *r)
{
    struct command_body body;
    struct text_buf path;

    /* The path is logged. */
    if (strncmp(r->o->name, "callsign_", strlen("callsign_")) == 0 &&
        strlen(r->o->name) >= TOKEN_TEXT_MIN) {
        (void)call_finish(
            &r->answer, CALLSIGN_INVALID, "bad_request",
            "give the name of the token, or its fingerprint: the first 16 digits of its SHA-256");
        return command_fail(r);
    }
    text_init(&path, TEXT_BYTES_MAX);
    call_put_text(&path, "/api/tokens/", r->o->name);
    (void)command_change(r, "DELETE", text_string(&path), "", &body);
    command_free_body(&body);
    text_fini(&path);
    return command_finish(r, "the token is revoked");
}
