/* Reads the codes of a replica's problems. Doctor shows its messages, but never interprets them. */
#include <string.h>

#include "command/doctor/doctor.h"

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

    (void)json_doc_string(doc, 0, "code", t.code, sizeof(t.code));
    (void)json_doc_bool(doc, details, "unconfirmed", &t.is_unconfirmed);
    (void)json_doc_u64(doc, details, "recover_on", &t.recover_on);
    (void)json_doc_string(doc, details, "peer_address", t.peer_address, sizeof(t.peer_address));
    (void)json_doc_string(doc, details, "http_address", t.http_address, sizeof(t.http_address));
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
        ret_link->fault = LINK_FAULT_NONE;
    }
}
