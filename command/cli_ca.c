/* Commands for the CA of a managed cluster. */
#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "command/ca_file.h"
#include "command/cli_state.h"

#define CA_PATH "/api/cluster/ca"

enum { PEM_BYTES_MAX = 8192, WORD_MAX = 32, REQUEST_BYTES_MAX = 128 };

/* Writes the certificates of the response to the file of --ca. Returns an error message, or
 * NULL. */
static const char *store_certificates(const struct cli_state *r, const struct json_doc *doc)
{
    char pem[PEM_BYTES_MAX];

    if (r->o->ca_file == NULL || strncmp(r->answer.endpoint, "https:", strlen("https:")) != 0) {
        return "the update needs an https endpoint and --ca FILE";
    }
    if (!json_doc_string(doc, 0, "certificates", pem, sizeof(pem))) {
        return "the response has no certificates";
    }
    return ca_file_update(r->o->ca_file, pem);
}

/* Warns on standard error, because scripts compare standard output with "steady". */
static void warn_of_former_members(const struct json_doc *doc)
{
    const unsigned list = json_doc_member(doc, 0, "former_members");

    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        uint64_t id = 0;

        (void)json_doc_u64(doc, i, "id", &id);
        (void)fprintf(stderr, "callsign: warning: replica %" PRIu64 " is no longer a member\n", id);
    }
}

static void print_phase(const struct cli_state *r, const struct cli_body *body)
{
    const struct json_doc *doc = &body->doc;
    const unsigned list = json_doc_member(doc, 0, "waits_for");
    char phase[WORD_MAX] = "", time[WORD_MAX];

    warn_of_former_members(doc);
    cli_pass_warning(body);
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

enum callsign_result cli_ca_status(struct cli_state *r)
{
    struct cli_body body;

    if (cli_fetch(r, CA_PATH, &body)) {
        print_phase(r, &body);
    }
    cli_free_body(&body);
    return cli_finish_quietly(r);
}

enum callsign_result cli_ca_update(struct cli_state *r)
{
    struct cli_body body;
    const char *why = NULL;

    if (cli_fetch(r, CA_PATH, &body)) {
        why = store_certificates(r, &body.doc);
    }
    cli_free_body(&body);
    if (why != NULL) {
        return cli_fail_here(r, "the file of --ca was not updated", why);
    }
    return cli_finish(r, "%s is up to date", r->o->ca_file);
}

static void put_rotation(const struct options *o, struct text_buf *request)
{
    text_put_string(request, "{");
    if (o->fresh) {
        text_put_string(request, "\"fresh\":true");
    }
    if (o->fresh && o->has_grace) {
        text_put_string(request, ",");
    }
    if (o->has_grace) {
        call_put_number(request, "\"grace_s\":", o->grace_s);
    }
    text_put_string(request, "}");
}

/* The rotation has begun even if the CA file cannot be written, so that failure is only a
 * warning. */
static void finish_rotation(struct cli_state *r, const struct cli_body *body)
{
    const char *why = store_certificates(r, &body->doc);

    if (why != NULL) {
        cli_warn("this client does not have the new CA yet; each replica has it in ca.crt", why);
    }
    if (r->o->fresh && json_doc_member(&body->doc, 0, "new_key") == JSON_DOC_NONE) {
        (void)call_finish(&r->answer, CALLSIGN_REFUSED, "upgrade_in_progress",
                          "the replica does not know --fresh, and may have continued a rotation "
                          "that had begun: " CALL_UNSUPPORTED_MESSAGE);
        return;
    }
    print_phase(r, body);
}

enum callsign_result cli_ca_rotate(struct cli_state *r)
{
    struct cli_body body;
    struct text_buf request;

    text_init(&request, REQUEST_BYTES_MAX);
    put_rotation(r->o, &request);
    if (cli_change(r, "POST", CA_PATH, text_string(&request), &body)) {
        finish_rotation(r, &body);
    }
    cli_free_body(&body);
    text_fini(&request);
    return cli_finish_quietly(r);
}
