/* The routes below /v1/agent/ for services and checks, and the timer of the checks. A route changes
 * a "draft", a copy of the table of services, which replaces the table once it is saved. */
#include "consul/agent/services.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/thread.h"
#include "consul/agent/service_publisher.h"
#include "consul/catalog/catalog.h"
#include "consul/catalog/catalog_cache.h"
#include "consul/catalog/catalog_entry.h"
#include "consul/config.h"
#include "consul/services/check_runner.h"
#include "consul/services/service_file.h"
#include "consul/task/monitor.h"

enum {
    TICK_US = 100000,     /* the precision of TTLs and intervals */
    SAVE_EVERY_MS = 1000, /* renewals of TTLs rewrite the services file at most this often */
};

struct services {
    struct consul_config config;
    struct service_publisher *publisher;
    struct catalog catalog;
    pthread_t timer;

    pthread_mutex_t mutex; /* for the members below; taken before that of the publisher */
    pthread_cond_t changed;
    struct service_table table;
    struct task memory; /* of the table */
    struct service_file file;
    struct check_runner runner;
    bool has_unsaved_status;
    uint64_t next_save_ms;
    bool stopping;
};

/* --- Changes. The caller has the mutex. --------------------------------------- */

static bool entries_fit(const struct services *s, struct task *t, const struct service_table *draft)
{
    struct service_table worst = service_table_copy(t, draft);
    struct pair_list entries;

    /* With the longest status, the result does not depend on the current ones. */
    for (size_t i = 0; i < worst.checks_count; i++) {
        worst.checks[i].state.status = CHECKUP_CRITICAL;
    }
    entries = catalog_entry_format_all(t, &worst, &s->config);
    for (size_t i = 0; i < entries.count; i++) {
        if (entries.items[i].size > CATALOG_ENTRY_BYTES_MAX) {
            return task_fail(t, 413, "The service %s is too large: the limit is %d bytes",
                             worst.services[i].id, CATALOG_ENTRY_BYTES_MAX);
        }
    }
    return !t->failed;
}

static bool write_services_file(const struct services *s, struct task *t,
                                const struct text_buf *text)
{
    if (!service_file_write(&s->file, t, text)) {
        monitor_begin(MONITOR_SERVICES_FILE_FAILED, text_string(&t->out));
        return false;
    }
    monitor_end(MONITOR_SERVICES_FILE_FAILED);
    return true;
}

/* Saves the draft, and makes it the table. Parsing its text gives the table its own memory, and
 * shows that the next start can read the file. */
static bool commit_draft(struct services *s, struct task *t, const struct service_table *draft)
{
    struct service_table table = {0};
    struct task text, memory;
    bool is_removal = draft->services_count < s->table.services_count;

    task_init(&text, NULL);
    task_init(&memory, NULL);
    service_table_put(&text, draft);
    if (text.out.len > SERVICE_TABLE_BYTES_MAX && !is_removal) {
        task_fail(t, 413, "The services of this gateway are too large: the limit is %d bytes",
                  SERVICE_TABLE_BYTES_MAX);
    } else if (!service_table_parse(&memory, text_string(&text.out), text.out.len, &table)) {
        task_fail_as(t, &memory);
    } else {
        write_services_file(s, t, &text.out);
    }
    task_fini(&text);
    if (t->failed) {
        task_fini(&memory);
        return false;
    }
    for (size_t i = 0; i < table.checks_count; i++) {
        table.checks[i].state = draft->checks[i].state;
    }
    task_fini(&s->memory);
    s->memory = memory;
    s->table = table;
    pthread_cond_signal(&s->changed);
    service_publisher_wake(s->publisher);
    return true;
}

/* A status takes effect even if it cannot be saved. The timer then retries. */
static void save_statuses(struct services *s)
{
    struct task t;

    task_init(&t, NULL);
    service_table_put(&t, &s->table);
    s->has_unsaved_status = !write_services_file(s, &t, &t.out);
    s->next_save_ms = clock_now_ms() + SAVE_EVERY_MS;
    task_fini(&t);
}

/* Removes one service that has been critical for too long. */
static void remove_overdue(struct services *s, uint64_t now_ms)
{
    for (size_t i = 0; i < s->table.checks_count; i++) {
        struct checkup *c = &s->table.checks[i];
        bool is_counting = c->deregister_ms != 0 && c->state.status == CHECKUP_CRITICAL;
        struct service_table draft;
        const char *id;
        struct task t;

        if (!is_counting || now_ms < c->state.since_ms + c->deregister_ms) {
            continue;
        }
        task_init(&t, NULL);
        draft = service_table_copy(&t, &s->table);
        id = task_format(&t, "%s", c->service_id); /* the commit frees the old table */
        service_table_remove(&draft, id);
        if (commit_draft(s, &t, &draft)) {
            monitor_note(MONITOR_SERVICE_DEREGISTERED, "service=%s", LOG_Q(id));
        } else {
            c->state.since_ms = now_ms;
        }
        task_fini(&t);
        return;
    }
}

/* --- Routes ------------------------------------------------------------------- */

static struct service_table begin_draft(struct services *s, struct task *t)
{
    pthread_mutex_lock(&s->mutex);
    return service_table_copy(t, &s->table);
}

/* Discards the draft if the task has failed. */
static void finish_draft(struct services *s, struct task *t, const struct service_table *draft)
{
    if (!t->failed && entries_fit(s, t, draft)) {
        commit_draft(s, t, draft);
    }
    pthread_mutex_unlock(&s->mutex);
    if (!t->failed) {
        service_publisher_wait(s->publisher);
    }
}

static void on_service_register(struct task *t, void *data)
{
    struct fields body = fields_parse(t, t->body, t->body_size);
    bool replace_checks = service_spec_switch(t, "replace-existing-checks");
    struct service_table draft = begin_draft(data, t);

    if (service_spec_allow(body)) {
        service_table_register(&draft, body, replace_checks);
    }
    finish_draft(data, t, &draft);
}

/* An ID with doubled slashes has precedence over the one without them. */
static const struct service_spec *requested_service(struct task *t,
                                                    const struct service_table *table)
{
    const struct service_spec *service = service_table_find(table, task_literal_rest(t));

    if (service == NULL) {
        service = service_table_find(table, t->rest);
    }
    if (service == NULL) {
        task_fail(t, 404, "Unknown service ID \"%s\": give the ID, not the name", t->rest);
    }
    return service;
}

static void on_service_deregister(struct task *t, void *data)
{
    struct service_table draft = begin_draft(data, t);
    const struct service_spec *service = requested_service(t, &draft);

    if (service != NULL) {
        service_table_remove(&draft, service->id);
    }
    finish_draft(data, t, &draft);
}

/* Returns the parameter `enable`, which needs a value. */
static bool read_enable(struct task *t)
{
    const char *value = task_parameter(t, "enable");

    if (value == NULL || value[0] == '\0') {
        return task_fail(t, 400, "Missing value for enable");
    }
    return service_spec_switch(t, "enable");
}

/* The ID "" stands for the node. Maintenance that has already begun keeps its reason. */
static void set_maintenance(struct service_table *draft, struct task *t, const char *service_id,
                            bool enable)
{
    struct checkup c = checkup_for_maintenance(t, service_id, task_parameter(t, "reason"));
    const struct checkup *old = service_table_find_check(draft, c.id);

    if (!enable) {
        service_table_remove_check(draft, c.id);
    } else if (old == NULL || old->kind != CHECKUP_MAINTENANCE) {
        service_table_set_check(draft, t, &c);
    }
}

static void on_service_maintenance(struct task *t, void *data)
{
    bool enable = read_enable(t);
    struct service_table draft = begin_draft(data, t);
    const struct service_spec *service = requested_service(t, &draft);

    if (service != NULL) {
        set_maintenance(&draft, t, service->id, enable);
    }
    finish_draft(data, t, &draft);
}

static void on_node_maintenance(struct task *t, void *data)
{
    struct service_table draft = begin_draft(data, t);

    set_maintenance(&draft, t, "", read_enable(t));
    finish_draft(data, t, &draft);
}

static void on_check_register(struct task *t, void *data)
{
    struct fields body = fields_parse(t, t->body, t->body_size);
    struct service_table draft = begin_draft(data, t);

    service_table_register_check(&draft, body);
    finish_draft(data, t, &draft);
}

static struct checkup *requested_check(struct task *t, const struct service_table *table)
{
    struct checkup *c = service_table_find_check(table, task_literal_rest(t));

    if (c == NULL) {
        c = service_table_find_check(table, t->rest);
    }
    if (c == NULL) {
        task_fail(t, 404, "Unknown check ID \"%s\"", t->rest);
    }
    return c;
}

static void on_check_deregister(struct task *t, void *data)
{
    struct service_table draft = begin_draft(data, t);
    const struct checkup *c = requested_check(t, &draft);

    if (c != NULL) {
        service_table_remove_check(&draft, c->id);
    }
    finish_draft(data, t, &draft);
}

/* Hands the entry of this check to the publisher, which then need not wait for the services file.
 * The caller has the mutex. */
static void publish_status(const struct services *s, const struct checkup *c)
{
    const struct service_spec *service = service_table_find(&s->table, c->service_id);
    struct pair entry;
    struct task t;

    task_init(&t, NULL);
    entry = catalog_entry_format(&t, &s->table, service, &s->config);
    if (t.failed) {
        service_publisher_wake(s->publisher);
    } else {
        service_publisher_report(s->publisher, &entry);
    }
    task_fini(&t);
}

/* Returns whether the status has changed. The caller has the mutex. */
static bool update_ttl_check(struct services *s, struct checkup *c, enum checkup_status status,
                             const char *output)
{
    uint64_t now_ms = clock_now_ms();
    uint64_t wall_ms = clock_wall_ms();
    bool has_changed = check_runner_record(c, status, output, now_ms);
    bool is_renewal = !has_changed && c->state.valid_until_wall_ms > wall_ms;

    if (has_changed) {
        publish_status(s, c);
    }
    c->state.valid_until_wall_ms = wall_ms + c->period_ms;
    if (is_renewal && now_ms < s->next_save_ms) {
        s->has_unsaved_status = true;
    } else {
        save_statuses(s);
    }
    return has_changed;
}

static void report_status(struct services *s, struct task *t, enum checkup_status status,
                          const char *output)
{
    bool has_changed = false;
    struct checkup *c;

    if (output == NULL) {
        output = "";
    }
    pthread_mutex_lock(&s->mutex);
    c = requested_check(t, &s->table);
    if (c != NULL && c->kind != CHECKUP_TTL) {
        task_fail(t, 400, "The check \"%s\" has no TTL", c->id);
    } else if (c != NULL) {
        has_changed = update_ttl_check(s, c, status, output);
    }
    pthread_mutex_unlock(&s->mutex);
    if (has_changed) {
        service_publisher_wait(s->publisher);
    }
}

static void on_check_pass(struct task *t, void *data)
{
    report_status(data, t, CHECKUP_PASSING, task_parameter(t, "note"));
}

static void on_check_warn(struct task *t, void *data)
{
    report_status(data, t, CHECKUP_WARNING, task_parameter(t, "note"));
}

static void on_check_fail(struct task *t, void *data)
{
    report_status(data, t, CHECKUP_CRITICAL, task_parameter(t, "note"));
}

static void on_check_update(struct task *t, void *data)
{
    struct fields body = fields_parse(t, t->body, t->body_size);
    const char *output = fields_string(fields_get(body, "Output"));
    enum checkup_status status = checkup_parse_status(t, fields_string(fields_get(body, "Status")));

    if (fields_allow(body, "Status Output")) {
        report_status(data, t, status, output);
    }
}

static void on_agent_service(struct task *t, void *data)
{
    struct services *s = data;
    const struct service_spec *service;

    pthread_mutex_lock(&s->mutex);
    service = requested_service(t, &s->table);
    if (service != NULL) {
        service_spec_put(t, service);
    }
    pthread_mutex_unlock(&s->mutex);
}

/* Old clients deregister with GET. As a read of an ID, it would get 404 and look like success. */
static void on_get_instead_of_put(struct task *t, void *data)
{
    (void)data;
    task_fail(t, 405, "method GET not allowed");
}

static void on_agent_services(struct task *t, void *data)
{
    struct services *s = data;

    text_put_string(&t->out, "{");
    pthread_mutex_lock(&s->mutex);
    for (size_t i = 0; i < s->table.services_count; i++) {
        task_put_comma(t);
        text_put_json(&t->out, s->table.services[i].id);
        text_put_string(&t->out, ":");
        service_spec_put(t, &s->table.services[i]);
    }
    pthread_mutex_unlock(&s->mutex);
    text_put_string(&t->out, "}");
}

static void on_agent_checks(struct task *t, void *data)
{
    struct services *s = data;

    text_put_string(&t->out, "{");
    pthread_mutex_lock(&s->mutex);
    for (size_t i = 0; i < s->table.checks_count; i++) {
        const struct checkup *c = &s->table.checks[i];
        struct checkup_summary summary = checkup_summarize(c);

        task_put_comma(t);
        text_put_json(&t->out, c->id);
        text_put_string(&t->out, ":");
        checkup_put(t, &summary, s->config.node_name, service_table_find(&s->table, c->service_id));
    }
    pthread_mutex_unlock(&s->mutex);
    text_put_string(&t->out, "}");
}

const struct task_route services_routes[] = {
    {"PUT", "agent/service/register", "replace-existing-checks", on_service_register},
    {"PUT", "agent/service/deregister/", "", on_service_deregister},
    {"PUT", "agent/service/maintenance/", "enable reason", on_service_maintenance},
    {"PUT", "agent/maintenance", "enable reason", on_node_maintenance},
    {"PUT", "agent/check/register", "", on_check_register},
    {"PUT", "agent/check/deregister/", "", on_check_deregister},
    {"PUT", "agent/check/pass/", "note", on_check_pass},
    {"PUT", "agent/check/warn/", "note", on_check_warn},
    {"PUT", "agent/check/fail/", "note", on_check_fail},
    {"PUT", "agent/check/update/", "", on_check_update},
    {"GET", "agent/service/register", "", on_get_instead_of_put},
    {"GET", "agent/service/deregister/", "", on_get_instead_of_put},
    {"GET", "agent/service/maintenance/", "enable reason", on_get_instead_of_put},
    {"GET", "agent/service/", "", on_agent_service},
    {"GET", "agent/services", "", on_agent_services},
    {"GET", "agent/checks", "", on_agent_checks},
    {0},
};

/* --- Start and stop ----------------------------------------------------------- */

static struct pair_list get_entries(struct task *t, void *data)
{
    struct services *s = data;
    struct pair_list entries;

    pthread_mutex_lock(&s->mutex);
    entries = catalog_entry_format_all(t, &s->table, &s->config);
    entries.items[entries.count++] = catalog_entry_format(t, &s->table, NULL, &s->config);
    pthread_mutex_unlock(&s->mutex);
    return entries;
}

static void set_gauges(const struct service_table *table)
{
    size_t critical = 0;

    for (size_t i = 0; i < table->checks_count; i++) {
        critical += table->checks[i].state.status == CHECKUP_CRITICAL;
    }
    monitor_set(MONITOR_SERVICES, table->services_count);
    monitor_set(MONITOR_CHECKS_CRITICAL, critical);
}

static void announce_node(void *data)
{
    service_publisher_announce(data);
}

static void *run_timer(void *data)
{
    struct services *s = data;

    pthread_mutex_lock(&s->mutex);
    while (!s->stopping) {
        if (check_runner_step(&s->runner, &s->table, clock_now_ms())) {
            s->has_unsaved_status = true;
            service_publisher_wake(s->publisher);
        }
        if (s->has_unsaved_status && clock_now_ms() >= s->next_save_ms) {
            save_statuses(s);
        }
        remove_overdue(s, clock_now_ms());
        set_gauges(&s->table);
        if (s->table.checks_count == 0 && s->runner.probes_count == 0) {
            pthread_cond_wait(&s->changed, &s->mutex);
        } else {
            struct timespec next = clock_deadline(TICK_US);

            pthread_cond_timedwait(&s->changed, &s->mutex, &next);
        }
    }
    if (s->has_unsaved_status) {
        save_statuses(s);
    }
    pthread_mutex_unlock(&s->mutex);
    return NULL;
}

static void free_services(struct services *s)
{
    service_publisher_stop(s->publisher);
    check_runner_fini(&s->runner);
    service_file_close(&s->file);
    task_fini(&s->memory);
    pthread_cond_destroy(&s->changed);
    pthread_mutex_destroy(&s->mutex);
    free(s);
}

struct services *services_start(struct task *t, const struct consul_config *config)
{
    struct services *s = calloc(1, sizeof *s);

    if (s == NULL) {
        task_fail(t, 500, "no memory for services");
        return NULL;
    }
    s->config = *config;
    pthread_mutex_init(&s->mutex, NULL);
    thread_cond_init(&s->changed);
    task_init(&s->memory, NULL);
    if (!service_file_open(&s->file, &s->memory, config->services_file, &s->table)) {
        task_fail(t, 500, "cannot use the services file %s: %s", config->services_file,
                  text_string(&s->memory.out));
        goto free_all;
    }
    if (!check_guard_parse(config->allow_checks_to, &s->runner.guard)) {
        task_fail(t, 400, "--allow-checks-to must be up to %d networks, as in 10.0.0.0/8,fd00::/8",
                  CHECK_GUARD_NETWORKS_MAX);
        goto free_all;
    }
    s->publisher = service_publisher_start(t->store, s, get_entries);
    if (s->publisher == NULL) {
        task_fail(t, 500, "no memory for services");
        goto free_all;
    }
    s->catalog = (struct catalog){catalog_cache_new(), announce_node, s->publisher};
    thread_start(&s->timer, run_timer, s);
    return s;

free_all:
    free_services(s);
    return NULL;
}

struct catalog *services_catalog(struct services *s)
{
    return s != NULL ? &s->catalog : NULL;
}

void services_stop(struct services *s)
{
    if (s == NULL) {
        return;
    }
    pthread_mutex_lock(&s->mutex);
    s->stopping = true;
    pthread_cond_signal(&s->changed);
    pthread_mutex_unlock(&s->mutex);
    pthread_join(s->timer, NULL);
    catalog_cache_free(s->catalog.cache);
    free_services(s);
}
