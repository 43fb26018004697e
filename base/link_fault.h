/*
 * link_fault.h - why a replica cannot connect to another one, for programs.
 *
 * The codes are those of members[].code; docs/api/cluster.md explains them. They never change.
 */
#ifndef CALLSIGN_BASE_LINK_FAULT_H
#define CALLSIGN_BASE_LINK_FAULT_H

enum link_fault {
    LINK_FAULT_NONE, /* no failure, or a refusal that this release does not know */
    LINK_FAULT_OTHER,
    LINK_FAULT_UNRESOLVED,
    LINK_FAULT_CLOSED,
    LINK_FAULT_TLS_MISMATCH,
    LINK_FAULT_CERTIFICATE_REFUSED,
    LINK_FAULT_CERTIFICATE_DATES,
    LINK_FAULT_CERTIFICATE_ID,
    LINK_FAULT_OTHER_CLUSTER_ID,
    LINK_FAULT_OTHER_IDENTITY,
    LINK_FAULT_FOREIGN_DATA,
    LINK_FAULT_OTHER_ID,
    LINK_FAULT_SAME_ID,
    LINK_FAULT_ID_IN_USE,
    LINK_FAULT_NOT_A_MEMBER,
    LINK_FAULT_TOO_OLD,
    LINK_FAULTS
};

static inline const char *link_fault_code(enum link_fault fault)
{
    static const char *const codes[LINK_FAULTS] = {
        [LINK_FAULT_NONE] = "",
        [LINK_FAULT_OTHER] = "other",
        [LINK_FAULT_UNRESOLVED] = "unresolved",
        [LINK_FAULT_CLOSED] = "closed",
        [LINK_FAULT_TLS_MISMATCH] = "tls_mismatch",
        [LINK_FAULT_CERTIFICATE_REFUSED] = "certificate_refused",
        [LINK_FAULT_CERTIFICATE_DATES] = "certificate_dates",
        [LINK_FAULT_CERTIFICATE_ID] = "certificate_id",
        [LINK_FAULT_OTHER_CLUSTER_ID] = "other_cluster_id",
        [LINK_FAULT_OTHER_IDENTITY] = "other_identity",
        [LINK_FAULT_FOREIGN_DATA] = "foreign_data",
        [LINK_FAULT_OTHER_ID] = "other_id",
        [LINK_FAULT_SAME_ID] = "same_id",
        [LINK_FAULT_ID_IN_USE] = "id_in_use",
        [LINK_FAULT_NOT_A_MEMBER] = "not_a_member",
        [LINK_FAULT_TOO_OLD] = "too_old",
    };

    return codes[fault];
}

#endif
