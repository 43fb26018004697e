/*
 * pod_internal.h - shared by the files of `callsignd pod`.
 *
 * A function that fails returns false, and has left the reason in `setup.why`.
 */
#ifndef CALLSIGN_SETUP_POD_INTERNAL_H
#define CALLSIGN_SETUP_POD_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>

#include "setup/setup_internal.h"

#define POD_PERMISSION "bootstrap" /* a file on the volume */
#define POD_INSTANCE   "pod-instance"
#define POD_DISMISSED  "pod-dismissed"
#define POD_MANUAL     "docs/operations/kubernetes.md"

/* What a waiting pod reports, after its address. */
#define POD_REPORT_EMPTY      "empty"
#define POD_REPORT_DATA       "data of cluster " /* and its id */
#define POD_REPORT_UNREADABLE "unreadable data"

enum {
    POD_ID_MAX = 2 * DATADIR_CLUSTER_ID_BYTES + 1,
    POD_LINE_MAX = 256,
    POD_REPORT_MAX = ADDRESS_TEXT_MAX + POD_LINE_MAX,
    POD_COMPLAIN_MS = 30000,
};

/* The content of the shared directory, which may be out of date. If it lacks the credentials, these
 * are those of the volume. */
struct pod_shared {
    struct vault vault; /* only the credentials */
    struct ca ca;
    char name[CERTIFY_CLUSTER_MAX]; /* of the cluster; "" without a CA */
    char token[POD_LINE_MAX];
    uint64_t replicas;
    char retired[POD_ID_MAX]; /* the id of the cluster to recover, or "" */
    uint64_t survivor;        /* the id of the replica that recovers it */
};

/* What the data directory says. */
struct pod_state {
    bool is_known; /* it was read, or there is none; then the other fields are zero */
    char name[CERTIFY_CLUSTER_MAX];
    uint64_t ca_step;
    char origin[POD_ID_MAX];     /* the cluster id with which the directory was made */
    char cluster[POD_ID_MAX];    /* the present one, which differs after a recovery */
    char join[SETUP_JOIN_MAX];   /* for --join; "" on the replica that has bootstrapped */
    char instance[POD_LINE_MAX]; /* the last instance that was a member */
    bool is_dismissed;           /* the replica was removed, or a later cluster exists */
    bool has_data;               /* it has bootstrapped, or has received a part of the log */
};

/* What one replica says about its cluster. */
struct pod_view {
    uint64_t id;
    char cluster[POD_ID_MAX];
    bool leads;       /* it is the leader, and ready */
    uint32_t members; /* bit N stands for replica N */
};

struct pod_survey {
    /* The view of the latest cluster, preferably from its leader. All zero if no replica with data
     * has responded. */
    struct pod_view best;
    bool has_unknown;  /* a server accepted the connection, but gave no view */
    bool has_data;     /* a pod has data, whether its replica runs or not */
    bool has_stranger; /* a server has another CA, or refuses the token */
    bool is_empty;     /* each pod has said that it has no data */
};

/* Everything on which the responses of a waiting pod depend. */
struct pod_report {
    char text[POD_REPORT_MAX];
    char token[POD_LINE_MAX];
    char ca[CA_PEM_MAX];
    int64_t period; /* changes twice in the lifetime of a certificate */
};

struct pod {
    const char *hosts, *shared_dir, *instance;
    uint64_t id;
    char **options, **envp; /* for the daemon */
    struct config given;    /* what these say; its data_dir is the volume */
    int volume_fd;
    char data_dir[PATH_MAX];
    struct pod_shared shared;
    struct pod_state state;
    struct pod_report report;
    struct notice *notice; /* serves the report, or is NULL */
    struct setup setup;    /* for requests, and the reason of a failure */
};

/* pod_options.c */

/* Reads the command line. CONFIG_RUN means that `given` is set. */
enum config_action pod_options_read(struct pod *p, char **argv);
/* The address of replica `id`, with the port of the address `listen`. */
void pod_options_address(const struct pod *p, uint64_t id, const char *listen,
                         char ret_address[ADDRESS_TEXT_MAX]);
/* Makes the configuration for a replica with that state in `dir`. The caller releases it. */
bool pod_options_configure(struct pod *p, const struct pod_state *state, const char *dir,
                           struct config *ret);

/* pod_volume.c */

/* Reads the first line of a file. Gives "" if the file does not exist. */
bool pod_volume_read(struct pod *p, const char *dir, const char *name, char *ret_line, size_t size);
/* Replaces a file by one line, durably. */
bool pod_volume_write(struct pod *p, const char *dir, const char *name, const char *line);
bool pod_volume_lock(struct pod *p);
/* Reads `state`. */
bool pod_volume_load(struct pod *p);
bool pod_volume_has_permission(const struct pod *p);
/* Removes the permission to bootstrap, if there is one, and logs that it was not used. */
void pod_volume_refuse_permission(const struct pod *p, const char *why);
/* Each of these makes a new data directory, and sets the previous one aside. */
bool pod_volume_bootstrap(struct pod *p);
bool pod_volume_join(struct pod *p, const struct pod_view *view);
/* Makes the replica the only member of a later cluster. */
bool pod_volume_recover(struct pod *p);

/* pod_secret.c */

/* Reads `shared`, and keeps a copy of its token on the volume. `state` must be loaded. It is no
 * failure if there are no credentials at all. After a failure, `shared` is incomplete. */
bool pod_secret_load(struct pod *p);
bool pod_secret_has_ca(const struct pod *p);
/* Puts new credentials into `shared`, and their admin token on the volume. */
bool pod_secret_create(struct pod *p);
/* Whether the operator has ordered the recovery of this cluster. */
bool pod_secret_retires(const struct pod *p, const char *cluster);

/* pod_report.c */

/* Responds on the HTTP port with the present `state`. Changes `setup.why` only if it cannot. */
void pod_report_serve(struct pod *p);
void pod_report_stop(struct pod *p);

/* pod_survey.c */

/* Asks each pod once; this one only if its replica `is_running`. Leaves the reason in `setup.why`
 * unless it sets `is_empty`. */
void pod_survey_take(struct pod *p, bool is_running, struct pod_survey *ret);
bool pod_survey_lists(const struct pod_view *view, uint64_t id);
/* Asks the replica of that view to add this one. After a failure, it may still have been added. */
bool pod_survey_add_self(struct pod *p, const struct pod_view *view);

/* pod_watch.c */

/* Starts the process that watches the set. Fails if it finds immediately that the replica must not
 * run. */
bool pod_watch_start(struct pod *p);

#endif
