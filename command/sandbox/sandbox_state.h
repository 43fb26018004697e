/*
 * sandbox_state.h - the state of a sandbox, shared by the files of the sandbox and the drill.
 *
 * Replicas are numbered from 1; index 0 of `cut` and `routes` stands for the clients, and those
 * after the replicas for the instances of a driver. A function that returns false has left the
 * reason in `text`.
 *
 * Threads: the main thread of the supervisor, unless stated.
 */
#ifndef CALLSIGN_COMMAND_SANDBOX_SANDBOX_STATE_H
#define CALLSIGN_COMMAND_SANDBOX_SANDBOX_STATE_H

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/resource.h>
#include <sys/select.h>
#include <sys/types.h>

#include "client/callsign.h"

struct proxy;
struct sandbox;
struct sandbox_timeline;
struct text_buf;

enum {
    SANDBOX_REPLICAS_MAX = 15,
    SANDBOX_PARTIES = SANDBOX_REPLICAS_MAX + 1,
    SANDBOX_DIR_MAX = 1024,
    SANDBOX_PATH_MAX = SANDBOX_DIR_MAX + 64,
    SANDBOX_URL_MAX = 32,
    SANDBOX_TEXT_MAX = 4096,
    SANDBOX_TIMEOUT_DEFAULT_MS = 30000,
    SANDBOX_WORDS_MAX = 8, /* words in a command to the supervisor */
};

/* The groups of routes in the proxy. Each instance has its own. */
enum { SANDBOX_GROUP_PEERS, SANDBOX_GROUP_CLIENTS, SANDBOX_GROUP_INSTANCES };

/* Exit statuses. `run` normally exits with the status of its command instead. */
enum { SANDBOX_DONE = 0, SANDBOX_FAILED = 1, SANDBOX_USAGE = 2, SANDBOX_RUN_FAILED = 125 };

/* Code that starts the command and causes the faults itself. These are called in order. */
struct sandbox_driver {
    unsigned instances;                 /* clients that have routes of their own */
    bool (*prepare)(struct sandbox *s); /* before the first thread */
    /* Unless `is_ready`, the sandbox has not started, and `text` has the reason. */
    void (*run)(struct sandbox *s, bool is_ready);
    int (*finish)(struct sandbox *s); /* after all processes have ended; returns the exit status */
    void *data;
};

struct sandbox_options {
    uint64_t replicas, seed, timeout_ms;
    const char *dir;    /* NULL to use a temporary directory */
    const char *daemon; /* the path of callsignd, or NULL to search for it */
    const char *faults; /* the value of --faults, or NULL */
    bool has_seed, secure, json, until_eof, detach, one_way;
    /* The words after "--", followed by NULL: options of the daemon, or the command of `run`. */
    char **rest;
    bool runs;
    const struct sandbox_driver *driver; /* NULL, or what runs the command */
};

struct sandbox_replica {
    pid_t pid; /* 0 if the replica does not run */
    bool paused;
    uint32_t delay_ms;
    off_t log_start;         /* the size of its log when it was started */
    uint16_t http, peer;     /* the replica's own ports, behind the proxy */
    struct callsign *client; /* connects to `http`, bypassing the proxy */
};

struct sandbox {
    const struct sandbox_options *o;
    bool is_local; /* the cluster is one of deploy/local-cluster; see sandbox_local.c */
    unsigned count;
    char dir[SANDBOX_DIR_MAX];
    char daemon[PATH_MAX];
    char ca_file[SANDBOX_PATH_MAX], token_file[SANDBOX_PATH_MAX]; /* used with o->secure */
    struct sandbox_replica replicas[SANDBOX_PARTIES];
    struct callsign *client; /* connects to all replicas, bypassing the proxy */

    struct proxy *proxy;
    uint16_t routes[SANDBOX_PARTIES][SANDBOX_PARTIES]; /* proxy ports, by [from][to] */
    bool cut[SANDBOX_PARTIES][SANDBOX_PARTIES];
    bool has_muted_node; /* the heartbeats of muted_node are dropped */
    uint64_t muted_node;

    struct rlimit files; /* the caller's limit, restored for the command of `run` */
    fd_set inherited;    /* the caller's descriptors, passed to the command of `run` */

    int signals; /* a signalfd */
    /* A socket that closes when the supervisor's parent exits, or -1 if no parent is watched. */
    int parent;
    bool ends;                         /* the sandbox is shutting down, so all waits fail */
    pid_t command;                     /* the command of `sandbox run`, or 0 if it does not run */
    int status;                        /* the exit status */
    struct sandbox_timeline *timeline; /* the timeline that `sandbox run` records, or NULL */
    char text[SANDBOX_TEXT_MAX];       /* the output of a command, or why it failed */
};

/* sandbox.c */

/* Prints a mistake in the arguments of `command`, and returns SANDBOX_USAGE. */
int sandbox_refuse(const char *command, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* sandbox_supervisor.c */

/* Forks the supervisor, and returns the exit status. */
int sandbox_supervise(const struct sandbox_options *o);
/* Waits briefly, and handles signals and exited children. Returns false if the sandbox is shutting
 * down, or if `deadline_ms` has passed. In the second case, `what` becomes the error message. */
bool sandbox_wait(struct sandbox *s, uint64_t deadline_ms, const char *what);
uint64_t sandbox_deadline(const struct sandbox *s);
/* Sets s->dir to the absolute path of a directory. */
bool sandbox_set_directory(struct sandbox *s, const char *dir);
/* Appends a word in single quotes, for a shell. */
void sandbox_put_quoted(struct text_buf *t, const char *word);
/* Sets `text`, and returns false. */
bool sandbox_fail(struct sandbox *s, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* sandbox_cluster.c */

/* Prepares ports, routes and clients in s->dir, and starts all replicas. */
bool sandbox_open(struct sandbox *s);
void sandbox_close(struct sandbox *s);
/* Creates one client for each replica, and one for the whole cluster. */
bool sandbox_connect(struct sandbox *s);
/* Writes the path DIR/replica-ID, followed by `suffix`. */
void sandbox_path(const struct sandbox *s, unsigned id, const char *suffix,
                  char ret_path[SANDBOX_PATH_MAX]);
/* Returns the index in `routes` for an instance of the driver. They are numbered from 0. */
unsigned sandbox_party_of(const struct sandbox *s, unsigned instance);
/* Applies the state of replicas and links to the proxy. */
bool sandbox_route(struct sandbox *s);
void sandbox_endpoint(const struct sandbox *s, unsigned id, char ret_url[SANDBOX_URL_MAX]);
/* Starts a replica that does not run. With `waits`, returns when it listens. */
bool sandbox_start(struct sandbox *s, unsigned id, bool waits);
/* Sends the signal to a replica, if it runs, and resumes it. */
void sandbox_signal(const struct sandbox *s, unsigned id, int number);
/* Like sandbox_signal(), but waits until the replica has exited. */
bool sandbox_end(struct sandbox *s, unsigned id, int number);
/* Reads the status of a replica. Returns false if it is down, paused or silent. */
bool sandbox_ask(struct sandbox *s, unsigned id, struct callsign_cluster *ret_view);
/* sandbox_leader() waits for a leader that reaches a majority. sandbox_ready() waits until all
 * replicas are ready. */
bool sandbox_leader(struct sandbox *s, unsigned *ret_id);
bool sandbox_ready(struct sandbox *s);
/* Removes a directory with its contents. */
bool sandbox_remove(struct sandbox *s, const char *path);

/* sandbox_secrets.c */

/* Makes certificates and an admin token in s->dir, unless it has them. */
bool sandbox_make_secrets(struct sandbox *s);

/* sandbox_faults.c */

struct sandbox_command {
    const char *name, *arguments;
    int count_min, count_max;
    /* Runs the command. `words` has its arguments, followed by NULL. The output goes to s->text. */
    bool (*run)(struct sandbox *s, char **words);
    const char *help;
    bool needs_proxy;
};

/* All commands. The name of the last entry is NULL. */
extern const struct sandbox_command sandbox_commands[];

/* Returns the command with this name, or NULL. */
const struct sandbox_command *sandbox_find_command(const char *name);
/* Carries out the command in `line`, whose words are separated by blanks. */
bool sandbox_do(struct sandbox *s, const char *line);

/* sandbox_control.c */

/* Opens the control socket in s->dir. On failure, returns -1 and sets `text`. */
int sandbox_listen(struct sandbox *s);
/* Runs the command of one connection. If the sandbox is shutting down, the connection stays open
 * until the supervisor exits, so that the client can wait for the exit. */
void sandbox_serve(struct sandbox *s, int listener);
/* Sends a command to the supervisor of `dir`, prints its output, and returns the exit status. */
int sandbox_request(const char *dir, const char *line);
/* Prints the output of a command or why it failed, and returns the exit status. */
int sandbox_print(bool is_done, const char *text);

/* sandbox_local.c */

/* Whether deploy/local-cluster has made this directory. */
bool sandbox_is_local(const char *dir);
/* As sandbox_request(), but carries the command out itself. */
int sandbox_local_request(const char *dir, uint64_t timeout_ms, const char *line);
/* Finds out which replicas have ended or are paused. */
void sandbox_local_refresh(struct sandbox *s);
/* Writes the pid file of a replica. If that fails, the replica is killed. */
bool sandbox_local_remember(struct sandbox *s, unsigned id);
/* Whether the replica has logged its start. A request would not prove that, because another program
 * could respond on its port. */
bool sandbox_local_has_started(const struct sandbox *s, unsigned id);

/* sandbox_schedule.c */

struct sandbox_schedule {
    uint64_t random;
    unsigned kinds;         /* bits of the faults to choose from */
    uint64_t next_ms;       /* when sandbox_step() is due, or UINT64_MAX for never */
    bool is_faulty;         /* the next step begins a period without faults */
    unsigned last;          /* the bit of the last fault, or 0 before the first */
    unsigned caused;        /* bits of the faults that have had an effect */
    uint32_t spared_ttl_ms; /* the longest lease that was too long to be expired, or 0 */
};

/* Creates the schedule. Prints the reason and returns false if --faults has an unknown fault, or
 * one that does not work with the other options. */
bool sandbox_plan(const struct sandbox_options *o, struct sandbox_schedule *ret_schedule);
/* Causes the next fault, or heals the last one. */
void sandbox_step(struct sandbox *s, struct sandbox_schedule *schedule);
/* Prints to standard error what a finished run has not tested. */
void sandbox_warn(struct sandbox *s, struct sandbox_schedule *schedule);

/* sandbox_timeline.c */

/* Begins to record outages and changes of holders, in threads of its own. */
bool sandbox_record(struct sandbox *s);
/* Adds a line to the timeline, if there is one. Any thread may call this function. */
void sandbox_note(struct sandbox *s, uint64_t at_ms, const char *kind, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* Ends the recording, and prints the timeline to standard error. */
void sandbox_report(struct sandbox *s);

#endif
