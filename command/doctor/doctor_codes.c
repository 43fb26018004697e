/*
 * Reads the codes of a replica's problems. Older replicas send only a message, from which this file
 * derives the codes. No other part of doctor interprets a replica's messages.
 */
#include <stdio.h>
#include <string.h>

#include "base/decimal.h"
#include "command/doctor/doctor.h"

/* --- Messages of older replicas --- */

/* Release 0.1.0 sends no `code`. */
static const char *code_in_message(const char *why)
{
    if (strstr(why, "lost their data") != NULL || strstr(why, "accept-data-loss") != NULL) {
        return "data_lost";
    }
    if (strstr(why, "waiting once") != NULL) {
        return "waits_for_replicas";
    }
    if (strstr(why, "member add ") != NULL) {
        return "not_a_member";
    }
    return "";
}

/* Releases up to 0.5.0 send no `details`. */
static void find_details_in_message(const char *why, struct doctor_trouble *t)
{
    static const char recover_words[] = "callsignd recover on replica ";
    const char *recover = strstr(why, recover_words);
    const char *add = strstr(why, "member add ");

    if (strcmp(t->code, "data_lost") == 0 && recover != NULL) {
        recover += strlen(recover_words);
        (void)decimal_parse(recover, strcspn(recover, " "), &t->recover_on);
    } else if (strcmp(t->code, "not_a_member") == 0 && add != NULL) {
        (void)sscanf(add, "member add %*u %255s %255s", t->peer_address, t->http_address);
    }
}

/* Releases up to 0.5.0 send no `members[].code`. */
static enum link_fault fault_in_message(const char *why)
{
    /* The words of src/peer, GnuTLS, glibc and musl. The first match counts. */
    static const struct {
        const char *part;
        enum link_fault fault;
    } messages[] = {
        {"data of another cluster", LINK_FAULT_FOREIGN_DATA},
        {"another cluster", LINK_FAULT_OTHER_CLUSTER_ID},
        {"founded apart", LINK_FAULT_OTHER_IDENTITY},
        {"another id", LINK_FAULT_OTHER_ID},
        {"claim the id", LINK_FAULT_SAME_ID},
        {"with your id", LINK_FAULT_ID_IN_USE},
        {"another replica's", LINK_FAULT_CERTIFICATE_ID},
        {"not a member", LINK_FAULT_NOT_A_MEMBER},
        {"too old", LINK_FAULT_TOO_OLD},
        {"at this time", LINK_FAULT_CERTIFICATE_DATES},
        {"is no HELLO", LINK_FAULT_TLS_MISMATCH},
        {"TLS packet", LINK_FAULT_TLS_MISMATCH},
        {"closed by the other side", LINK_FAULT_CLOSED},
        {"ertificate", LINK_FAULT_CERTIFICATE_REFUSED},
        {"not resolve", LINK_FAULT_UNRESOLVED},
        {"no name server", LINK_FAULT_UNRESOLVED},
        {"service not known", LINK_FAULT_UNRESOLVED},
        {"name resolution", LINK_FAULT_UNRESOLVED},
        {"No address associated", LINK_FAULT_UNRESOLVED},
        {"no usable address", LINK_FAULT_UNRESOLVED},
    };

    for (size_t i = 0; i < sizeof(messages) / sizeof(messages[0]); i++) {
        if (strstr(why, messages[i].part) != NULL) {
            return messages[i].fault;
        }
    }
    return LINK_FAULT_NONE;
}

/* --- Codes --- */

static enum link_fault fault_of_code(const char *code)
{
    for (enum link_fault fault = LINK_FAULT_NONE; fault < LINK_FAULTS; fault++) {
        if (strcmp(code, link_fault_code(fault)) == 0) {
            return fault;
        }
    }
    return LINK_FAULT_OTHER;
}

void doctor_read_trouble(const struct json_doc *doc, struct doctor_trouble *ret_trouble)
{
    const unsigned details = json_doc_member(doc, 0, "details");
    struct doctor_trouble t = {0};
    char why[DOCTOR_TEXT_MAX] = "";

    (void)json_doc_string(doc, 0, "why", why, sizeof(why));
    if (!json_doc_string(doc, 0, "code", t.code, sizeof(t.code))) {
        (void)snprintf(t.code, sizeof(t.code), "%s", code_in_message(why));
    }
    if (details == JSON_DOC_NONE) {
        find_details_in_message(why, &t);
    } else {
        (void)json_doc_bool(doc, details, "unconfirmed", &t.is_unconfirmed);
        (void)json_doc_u64(doc, details, "recover_on", &t.recover_on);
        (void)json_doc_string(doc, details, "peer_address", t.peer_address, sizeof(t.peer_address));
        (void)json_doc_string(doc, details, "http_address", t.http_address, sizeof(t.http_address));
    }
    *ret_trouble = t;
}

void doctor_read_link(const struct json_doc *doc, unsigned member, struct doctor_link *ret_link)
{
    char code[CALLSIGN_CODE_MAX];

    ret_link->why[0] = '\0';
    (void)json_doc_string(doc, member, "why", ret_link->why, sizeof(ret_link->why));
    if (json_doc_string(doc, member, "code", code, sizeof(code))) {
        ret_link->fault = fault_of_code(code);
    } else {
        ret_link->fault = fault_in_message(ret_link->why);
    }
}
