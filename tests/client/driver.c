/*
 * driver - libcallsign for tests/conformance, which describes the commands and their output.
 */
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "client/callsign.h"

enum { STEP_MS = 20, LINE_BYTES_MAX = 256 };

static atomic_bool stops;

static bool count_entry(void *data, const struct callsign_entry *entry)
{
    (void)entry;
    ++*(unsigned *)data;
    return true;
}

static void print_failure(const struct callsign_answer *a)
{
    if (a->result == CALLSIGN_NOT_FOUND) {
        (void)puts("not_found");
    } else if (a->result == CALLSIGN_UNAVAILABLE || a->result == CALLSIGN_UNKNOWN) {
        (void)fprintf(stderr, "%s (%s)\n", a->message, a->code);
        (void)puts(a->result == CALLSIGN_UNKNOWN ? "unknown" : "unavailable");
    } else {
        (void)printf("refused %s\n", a->code);
    }
}

static void call_once(struct callsign *c, int count, char **words)
{
    const uint64_t env_id = CALLSIGN_ENV_DEFAULT;
    const char *name = words[1];
    struct callsign_answer a;
    unsigned listed = 0;

    if (strcmp(words[0], "put") == 0 && count >= 4) {
        const struct callsign_put put = {.env_id = env_id,
                                         .name = name,
                                         .node_id = strtoull(words[2], NULL, 10),
                                         .process_id = strtoull(words[3], NULL, 10),
                                         .if_absent = count > 4};

        (void)callsign_put(c, &put, &a);
    } else if (strcmp(words[0], "get") == 0) {
        (void)callsign_get(c, &(struct callsign_get){.env_id = env_id, .name = name}, &a);
    } else if (strcmp(words[0], "remove") == 0) {
        (void)callsign_remove(c, &(struct callsign_remove){.env_id = env_id, .name = name}, &a);
    } else {
        (void)callsign_list(c, &(struct callsign_list){.env_id = env_id, .prefix = name},
                            count_entry, &listed, &a);
    }
    if (a.result != CALLSIGN_DONE) {
        print_failure(&a);
    } else if (strcmp(words[0], "list") == 0) {
        (void)printf("ok %u\n", listed);
    } else if (strcmp(words[0], "remove") == 0) {
        (void)puts("ok");
    } else {
        (void)printf("ok %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", a.entry.node_id,
                     a.entry.process_id, a.entry.revision);
    }
}

static void run_lookups(struct callsign *c)
{
    char name[LINE_BYTES_MAX];
    const struct callsign_get get = {.env_id = CALLSIGN_ENV_DEFAULT, .name = name};
    struct callsign_answer a;

    (void)puts("ready");
    while (fgets(name, sizeof(name), stdin) != NULL) {
        name[strcspn(name, "\n")] = '\0';
        if (callsign_get(c, &get, &a) == CALLSIGN_DONE) {
            (void)printf("found %s\n", name);
        } else if (a.result == CALLSIGN_NOT_FOUND) {
            (void)printf("not_found %s\n", name);
        } else {
            (void)printf("failed %s %s\n", name, a.message);
        }
    }
}

/* The words are VERB NAME [PROCESS or TEXT] TIMEOUT_MS. */
static void write_once(struct callsign *c, char *line, struct callsign_answer *a)
{
    const uint32_t timeout_ms = (uint32_t)strtoul(strrchr(line, ' '), NULL, 10);
    const char *verb = strsep(&line, " ");
    const char *name = strsep(&line, " ");
    const char *argument = strsep(&line, " ");

    if (strcmp(verb, "put") == 0) {
        const struct callsign_put put = {.env_id = CALLSIGN_ENV_DEFAULT,
                                         .name = name,
                                         .node_id = 1,
                                         .process_id = strtoull(argument, NULL, 10),
                                         .timeout_ms = timeout_ms};

        (void)callsign_put(c, &put, a);
    } else if (strcmp(verb, "set") == 0) {
        const struct callsign_value_change change = {.env_id = CALLSIGN_ENV_DEFAULT,
                                                     .key = name,
                                                     .bytes = argument,
                                                     .size = strlen(argument),
                                                     .timeout_ms = timeout_ms};

        (void)callsign_value_set(c, &change, a);
    } else {
        const struct callsign_remove remove = {
            .env_id = CALLSIGN_ENV_DEFAULT, .name = name, .timeout_ms = timeout_ms};

        (void)callsign_remove(c, &remove, a);
    }
}

/* Each call has a branch of its own, because the order must hold among those too. */
static void run_writes(struct callsign *c)
{
    char line[LINE_BYTES_MAX];

    (void)puts("ready");
    while (fgets(line, sizeof(line), stdin) != NULL) {
        struct callsign *branch;
        struct callsign_answer a;

        if (callsign_branch(c, &branch) != CALLSIGN_DONE) {
            abort();
        }
        write_once(branch, line, &a);
        callsign_free(branch);
        if (a.result == CALLSIGN_DONE) {
            (void)puts("ok");
        } else {
            print_failure(&a);
        }
    }
}

static void print_node(struct callsign *c, const char *id)
{
    struct callsign_node_info node;
    struct callsign_answer a;
    const char *zone;

    if (callsign_node_get(c, strtoull(id, NULL, 10), &node, &a) != CALLSIGN_DONE) {
        print_failure(&a);
        return;
    }
    zone = callsign_node_attribute(&node, "zone");
    (void)printf("ok %s %s\n", node.address[0] != '\0' ? node.address : "-",
                 zone != NULL ? zone : "-");
}

static bool print_event(void *data, const struct callsign_event *e)
{
    const bool *prints_outages = data;

    if (e->kind == CALLSIGN_EVENT_PUT) {
        (void)printf("put %s %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", e->entry.name,
                     e->entry.node_id, e->entry.process_id, e->entry.revision);
    } else if (e->kind == CALLSIGN_EVENT_REMOVE) {
        (void)printf("remove %s %" PRIu64 "\n", e->entry.name, e->revision);
    } else if (e->kind == CALLSIGN_EVENT_SET) {
        (void)printf("set %s %s %" PRIu64 "\n", e->entry.name, e->value, e->revision);
    } else if (e->kind == CALLSIGN_EVENT_UNSET) {
        (void)printf("unset %s %" PRIu64 "\n", e->entry.name, e->revision);
    } else if (e->kind == CALLSIGN_EVENT_NODE_DOWN) {
        (void)printf("node_down %" PRIu64 "\n", e->node_id);
    } else if (e->kind == CALLSIGN_EVENT_SYNCED || e->kind == CALLSIGN_EVENT_RESET) {
        (void)puts(e->kind == CALLSIGN_EVENT_SYNCED ? "synced" : "reset");
    } else if (e->kind == CALLSIGN_EVENT_DISCONNECTED && *prints_outages) {
        (void)puts("disconnected");
    }
    return true;
}

static bool has_word(char **words, const char *word)
{
    while (*words != NULL && strcmp(*words, word) != 0) {
        words++;
    }
    return *words != NULL;
}

static void watch_names(struct callsign *c, const char *prefix, char **options)
{
    struct callsign_watch watch = {.env_id = CALLSIGN_ENV_DEFAULT};
    bool prints_outages = has_word(options, "outages");
    struct callsign_answer a;

    watch.with_values = has_word(options, "values");
    if (has_word(options, "exact")) {
        watch.name = prefix;
    } else {
        watch.prefix = prefix;
    }
    (void)callsign_watch(c, &watch, print_event, &prints_outages, &a);
    print_failure(&a);
}

static void on_node_event(void *data, enum callsign_node_event event)
{
    struct callsign_keeper *const *keeper = data;
    struct callsign_answer a;

    if (event == CALLSIGN_NODE_NAME_TAKEN) {
        callsign_keeper_answer(*keeper, &a);
        (void)printf("lost %s\n", a.entry.name);
    }
}

static void change_name(struct callsign_keeper *keeper, char *line)
{
    const char *verb = strsep(&line, " ");
    const char *name = strsep(&line, " ");
    const char *process = strsep(&line, " ");
    const struct callsign_put put = {.env_id = CALLSIGN_ENV_DEFAULT,
                                     .name = name,
                                     .process_id =
                                         process != NULL ? strtoull(process, NULL, 10) : 0,
                                     .if_absent = line != NULL};
    const struct callsign_remove remove = {.env_id = CALLSIGN_ENV_DEFAULT,
                                           .name = name,
                                           .if_process_id = put.process_id,
                                           .has_if_owner = true};
    struct callsign_answer a;

    if (strcmp(verb, "put") == 0) {
        (void)callsign_keeper_put(keeper, &put, &a);
    } else {
        (void)callsign_keeper_remove(keeper, &remove, &a);
    }
    if (a.result == CALLSIGN_DONE) {
        (void)puts("ok");
    } else {
        print_failure(&a);
    }
}

/* The words are TTL_MS ADDRESS ZONE. */
static void run_session(struct callsign *c, char **words)
{
    const char *const attributes[] = {"zone", words[2], NULL};
    const struct callsign_node node = {.node_id = (uint64_t)getpid(),
                                       .ttl_ms = (uint32_t)strtoul(words[0], NULL, 10),
                                       .address = words[1],
                                       .attributes = attributes,
                                       .incarnation = CALLSIGN_INCARNATION_NEW,
                                       .last_event = CALLSIGN_NODE_NAME_TAKEN};
    struct callsign_keeper *keeper = NULL;
    struct callsign_answer a;
    char line[LINE_BYTES_MAX];
    uint64_t removed;

    if (callsign_keeper_start(c, &node, on_node_event, (void *)&keeper, &keeper) != CALLSIGN_DONE) {
        (void)puts("unavailable");
        return;
    }
    (void)printf("node %" PRIu64 "\n", node.node_id);
    while (fgets(line, sizeof(line), stdin) != NULL) {
        change_name(keeper, line);
    }
    if (callsign_keeper_leave(keeper, &removed, &a) != CALLSIGN_DONE) {
        print_failure(&a);
    }
}

static uint64_t monotonic_ns(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

/* A thread that takes a lock, holds it, and releases it. */
struct lock_job {
    struct lock_job *next;
    struct callsign_keeper *keeper;
    struct callsign *branch;
    pthread_t thread;
    sem_t announced; /* posted when "held" is printed, which must precede "lost" */
    sem_t finished;  /* posted when the work has ended */
    _Atomic(uint64_t) token;
    bool is_try;
    char name[LINE_BYTES_MAX];
};

static void print_loss(const char *name, enum callsign_loss loss)
{
    static const char *const causes[] = {[CALLSIGN_LOSS_NONE] = "none",
                                         [CALLSIGN_LOSS_REMOVED] = "removed",
                                         [CALLSIGN_LOSS_LEASE_ENDED] = "lease_ended",
                                         [CALLSIGN_LOSS_NO_PROOF] = "no_proof",
                                         [CALLSIGN_LOSS_STOPPED] = "stopped"};

    (void)printf("lost %s %" PRIu64 " %s\n", name, monotonic_ns(), causes[loss]);
}

static void on_lock_lost(void *data, struct callsign_lock *lock)
{
    struct lock_job *job = data;

    (void)sem_wait(&job->announced);
    print_loss(job->name, callsign_lock_loss(lock));
}

static void *run_lock_job(void *data)
{
    struct lock_job *job = data;
    const struct callsign_locking locking = {.env_id = CALLSIGN_ENV_DEFAULT,
                                             .name = job->name,
                                             .branch = job->branch,
                                             .on_lost = on_lock_lost,
                                             .data = job};
    struct callsign_lock *lock = NULL;
    struct callsign_answer a;

    if (job->is_try) {
        (void)callsign_keeper_try_lock(job->keeper, &locking, &lock, &a);
    } else {
        (void)callsign_keeper_lock(job->keeper, &locking, &lock, &a);
    }
    if (a.result == CALLSIGN_DONE) {
        job->token = callsign_lock_token(lock);
        (void)printf("held %s %" PRIu64 " %" PRIu64 "\n", job->name, callsign_lock_token(lock),
                     monotonic_ns());
        (void)sem_post(&job->announced);
        (void)sem_wait(&job->finished);
        (void)callsign_lock_release(lock, &a);
        (void)printf("released %s\n", job->name);
    } else if (strcmp(a.code, "cancelled") == 0) {
        (void)printf("cancelled %s\n", job->name);
    } else if (strcmp(a.code, "name_taken") == 0 || strcmp(a.code, "name_claimed") == 0) {
        (void)printf("taken %s\n", job->name);
    } else {
        (void)printf("failed %s %s\n", job->name, a.message);
    }
    return NULL;
}

static struct lock_job *start_lock_job(struct callsign *c, struct callsign_keeper *keeper,
                                       const char *name, bool is_try)
{
    struct lock_job *job = calloc(1, sizeof(*job));

    if (job == NULL || callsign_branch(c, &job->branch) != CALLSIGN_DONE) {
        abort();
    }
    job->keeper = keeper;
    job->is_try = is_try;
    (void)snprintf(job->name, sizeof(job->name), "%s", name);
    (void)sem_init(&job->announced, 0, 0);
    (void)sem_init(&job->finished, 0, 0);
    if (pthread_create(&job->thread, NULL, run_lock_job, job) != 0) {
        abort();
    }
    return job;
}

/* Returns the latest job for the name. */
static struct lock_job *find_lock_job(struct lock_job *jobs, const char *name)
{
    for (struct lock_job *job = jobs; job != NULL; job = job->next) {
        if (strcmp(job->name, name) == 0) {
            return job;
        }
    }
    abort();
}

static void load_value(const struct lock_job *holder)
{
    const struct callsign_value_get get = {.env_id = CALLSIGN_ENV_DEFAULT, .key = holder->name};
    static struct callsign_value value;
    struct callsign_answer a;

    if (callsign_value_get(holder->branch, &get, &value, &a) == CALLSIGN_DONE) {
        (void)printf("loaded %s %" PRIu64 " %s\n", get.key, value.revision, value.bytes);
    } else {
        (void)printf("unloaded %s %s\n", get.key, a.message);
    }
}

struct save_job {
    struct lock_job *holder;
    char text[LINE_BYTES_MAX];
};

static void *run_save_job(void *data)
{
    struct save_job *job = data;
    const struct callsign_value_change change = {.env_id = CALLSIGN_ENV_DEFAULT,
                                                 .key = job->holder->name,
                                                 .bytes = job->text,
                                                 .size = strlen(job->text),
                                                 .lock = job->holder->name,
                                                 .token = job->holder->token};
    struct callsign_answer a;

    if (callsign_value_set(job->holder->branch, &change, &a) == CALLSIGN_DONE) {
        (void)printf("saved %s\n", change.key);
    } else {
        (void)printf("unsaved %s %s\n", change.key, a.message);
    }
    free(job);
    return NULL;
}

/* The test must wait for the result before it ends the input. */
static void start_save_job(struct lock_job *holder, const char *text)
{
    struct save_job *job = calloc(1, sizeof(*job));
    pthread_t thread;

    if (job == NULL) {
        abort();
    }
    job->holder = holder;
    (void)snprintf(job->text, sizeof(job->text), "%s", text);
    if (pthread_create(&thread, NULL, run_save_job, job) != 0) {
        abort();
    }
    (void)pthread_detach(thread);
}

static void end_lock_jobs(struct lock_job *jobs)
{
    while (jobs != NULL) {
        struct lock_job *job = jobs;

        jobs = job->next;
        callsign_cancel(job->branch);
        (void)sem_post(&job->finished);
        (void)pthread_join(job->thread, NULL);
        callsign_free(job->branch);
        free(job);
    }
}

/* The words are TTL_MS [NODE]. The keeper has the default options, and so no incarnation. */
static void run_locks(struct callsign *c, char **words)
{
    struct callsign_node node = {.node_id = (uint64_t)getpid() << 16,
                                 .ttl_ms = (uint32_t)strtoul(words[0], NULL, 10)};
    struct callsign_keeper *keeper;
    struct lock_job *jobs = NULL;
    struct callsign_answer a;
    char line[LINE_BYTES_MAX];
    uint64_t removed;

    if (words[1] != NULL) {
        node.node_id = strtoull(words[1], NULL, 10);
    }
    if (callsign_keeper_start(c, &node, NULL, NULL, &keeper) != CALLSIGN_DONE) {
        (void)puts("unavailable");
        return;
    }
    (void)puts("ready");
    while (fgets(line, sizeof(line), stdin) != NULL) {
        char *rest = line;
        const char *verb = strsep(&rest, " ");
        const char *name = strsep(&rest, " \n");

        if (strcmp(verb, "save") == 0) {
            start_save_job(find_lock_job(jobs, name), strsep(&rest, "\n"));
        } else if (strcmp(verb, "load") == 0) {
            load_value(find_lock_job(jobs, name));
        } else if (strcmp(verb, "cancel") == 0) {
            callsign_cancel(find_lock_job(jobs, name)->branch);
        } else if (strcmp(verb, "release") == 0) {
            (void)sem_post(&find_lock_job(jobs, name)->finished);
        } else {
            struct lock_job *job = start_lock_job(c, keeper, name, strcmp(verb, "try") == 0);

            job->next = jobs;
            jobs = job;
        }
    }
    end_lock_jobs(jobs);
    (void)callsign_keeper_leave(keeper, &removed, &a);
}

struct lead_job {
    const char *name;
    bool reports_start;
    sem_t lost;
};

static void on_leadership_lost(void *data)
{
    struct lead_job *job = data;

    (void)sem_post(&job->lost);
}

static void hold_leadership(void *data, const struct callsign_leadership *l)
{
    struct lead_job *job = data;
    char line[LINE_BYTES_MAX];

    (void)printf("held %s %" PRIu64 " %" PRIu64 "\n", job->name, callsign_lead_token(l),
                 monotonic_ns());
    if (job->reports_start && fgets(line, sizeof(line), stdin) == NULL) {
        return;
    }
    callsign_lead_report_start(l);
    callsign_lead_report_start(l);
    (void)sem_wait(&job->lost);
    print_loss(job->name, callsign_lead_loss(l));
}

static void run_lead(struct callsign *c, const char *ttl_ms)
{
    char line[LINE_BYTES_MAX];

    (void)puts("ready");
    while (fgets(line, sizeof(line), stdin) != NULL) {
        char *rest = line;
        const bool reports_start = strcmp(strsep(&rest, " "), "prepare") == 0;
        struct lead_job job = {.name = strsep(&rest, "\n"), .reports_start = reports_start};
        const struct callsign_lead lead = {.env_id = CALLSIGN_ENV_DEFAULT,
                                           .name = job.name,
                                           .ttl_ms = (uint32_t)strtoul(ttl_ms, NULL, 10),
                                           .on_lost = on_leadership_lost,
                                           .reports_start = reports_start};
        struct callsign_answer a;

        (void)sem_init(&job.lost, 0, 0);
        if (callsign_lead(c, &lead, hold_leadership, &job, &a) != CALLSIGN_DONE) {
            (void)printf("failed %s %s\n", job.name, a.message);
        }
        (void)sem_destroy(&job.lost);
    }
}

static void work(void *data, const struct callsign_leadership *l)
{
    (void)data;
    while (!atomic_load(&stops)) {
        const uint64_t before_ns = monotonic_ns();

        if (callsign_lead_left_ms(l) == 0) {
            return;
        }
        (void)printf("work %" PRIu64 " %" PRIu64 "\n", callsign_lead_token(l), before_ns);
        (void)poll(NULL, 0, STEP_MS);
    }
}

static void on_term(int number)
{
    (void)number;
    atomic_store(&stops, true);
}

/* SIGTERM takes effect when the candidate leads. */
static void elect(struct callsign *c, const char *name, const char *ttl_ms)
{
    const struct callsign_lead lead = {.env_id = CALLSIGN_ENV_DEFAULT,
                                       .name = name,
                                       .ttl_ms = (uint32_t)strtoul(ttl_ms, NULL, 10)};
    struct callsign_answer a;

    (void)signal(SIGTERM, on_term);
    while (!atomic_load(&stops)) {
        (void)callsign_lead(c, &lead, work, NULL, &a);
    }
}

static void fail_work(void *data, const struct callsign_leadership *l)
{
    callsign_lead_fail(l, data);
    callsign_lead_fail(l, "only the first call counts");
}

static void lead_and_fail(struct callsign *c, const char *name, char *reason)
{
    const struct callsign_lead lead = {
        .env_id = CALLSIGN_ENV_DEFAULT, .name = name, .ttl_ms = 60000};
    struct callsign_answer a;

    (void)callsign_lead(c, &lead, fail_work, reason, &a);
}

int main(int argc, char **argv)
{
    const char *endpoints[CALLSIGN_ENDPOINTS_MAX], *timeout = getenv("DRIVER_TIMEOUT_MS");
    struct callsign_config config = {.size = sizeof(config),
                                     .endpoints = endpoints,
                                     .timeout_ms =
                                         timeout != NULL ? (uint32_t)strtoul(timeout, NULL, 10) : 0,
                                     .ca_file = getenv("CALLSIGN_CA"),
                                     .token_file = getenv("CALLSIGN_TOKEN_FILE")};
    char *rest = getenv("CALLSIGN_ENDPOINTS"), why[CALLSIGN_MESSAGE_MAX] = "no command";
    struct callsign *c;

    while (rest != NULL && config.endpoints_count < CALLSIGN_ENDPOINTS_MAX) {
        endpoints[config.endpoints_count++] = strsep(&rest, ",");
    }
    if (argc < 2 || callsign_new(&config, why, &c) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "driver: %s\n", why);
        return 2;
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    if (strcmp(argv[1], "lookups") == 0) {
        run_lookups(c);
    } else if (strcmp(argv[1], "writes") == 0) {
        run_writes(c);
    } else if (argc < 3) {
        abort();
    } else if (strcmp(argv[1], "watch") == 0) {
        watch_names(c, argv[2], argv + 3);
    } else if (strcmp(argv[1], "node") == 0) {
        print_node(c, argv[2]);
    } else if (strcmp(argv[1], "session") == 0 && argc > 4) {
        run_session(c, argv + 2);
    } else if (strcmp(argv[1], "locks") == 0) {
        run_locks(c, argv + 2);
    } else if (strcmp(argv[1], "lead") == 0) {
        run_lead(c, argv[2]);
    } else if (strcmp(argv[1], "fail") == 0) {
        lead_and_fail(c, argv[2], argv[3]);
    } else if (strcmp(argv[1], "elect") == 0 && argc > 3) {
        elect(c, argv[2], argv[3]);
    } else {
        call_once(c, argc - 1, argv + 1);
    }
    callsign_free(c);
    return 0;
}
