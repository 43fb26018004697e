/*
 * publish.h - shared by the files of `callsign kubernetes publish`.
 *
 * A function that returns false has set r->answer.
 */
#ifndef CALLSIGN_COMMAND_KUBERNETES_PUBLISH_H
#define CALLSIGN_COMMAND_KUBERNETES_PUBLISH_H

#include "client/c/token_file.h"
#include "command/kubernetes/kube_cluster.h"
#include "command/kubernetes/kube_release.h"

#define PUBLISH_DATA "data/" /* the data directory in the volume */

enum {
    PUBLISH_REVISION_STEP = 100000000, /* how far the revision in the Secret may lag */
    PUBLISH_PERMISSION_MAX = 3 * KUBE_WORD_MAX,
};

struct publisher {
    struct cli_state *r;
    const char *volume;
    int volume_fd;
    struct kube_cluster cluster; /* as the replica of this pod sees it */
    struct kube_release release;
    struct text_buf file; /* the result of publish_read() */
    /* Created but not stored yet, so that a retry makes no others. */
    char tokens[KUBE_SEED_CLIENTS_N][TOKEN_FILE_MAX];
};

/* cli_publish.c */

/* Reads a text file of the volume into `file`. A missing file is empty. */
bool publish_read(struct publisher *p, const char *name);
/* Gives a file of the volume that content, durably. "" removes it. */
bool publish_write(struct publisher *p, const char *name, const char *content);

/* publish_secrets.c */

/* Notes the changes that make the Secret of the replicas agree with the volume. */
bool publish_seed(struct publisher *p);
/* Gives a saved Secret the labels of the release. */
bool publish_labels(struct publisher *p, struct kube_secret *secret);
/* Updates the Secrets of the clients. Only for the leader. */
bool publish_clients(struct publisher *p);
/* Finds out whether any Secret has credentials. */
bool publish_find_credentials(struct publisher *p, bool *ret_exist);

/* publish_orders.c */

/* Brings the notes about requests up to date. */
void publish_review(struct publisher *p);
/* Gives the permission to bootstrap that this volume may have once the release is saved, or "". */
bool publish_choose_permission(struct publisher *p, char ret_line[PUBLISH_PERMISSION_MAX]);
/* Makes the running cluster follow the ConfigMap. */
bool publish_carry_out(struct publisher *p);

#endif
