#include "consul/services/service_table.h"

#include <string.h>

#include "base/clock.h"
#include "consul/task/task.h"

enum { FORMAT_VERSION = 1 };

static void append_service(struct service_table *table, struct task *t,
                           const struct service_spec *s)
{
    table->services = task_grow(t, table->services, table->services_count, sizeof *s);
    table->services[table->services_count++] = *s;
}

static void append_check(struct service_table *table, struct task *t, const struct checkup *c)
{
    table->checks = task_grow(t, table->checks, table->checks_count, sizeof *c);
    table->checks[table->checks_count++] = *c;
}

struct service_table service_table_copy(struct task *t, const struct service_table *table)
{
    struct service_table copy = {0};

    for (size_t i = 0; i < table->services_count; i++) {
        append_service(&copy, t, &table->services[i]);
    }
    for (size_t i = 0; i < table->checks_count; i++) {
        append_check(&copy, t, &table->checks[i]);
    }
    return copy;
}

struct service_spec *service_table_find(const struct service_table *table, const char *id)
{
    for (size_t i = 0; i < table->services_count; i++) {
        if (strcmp(table->services[i].id, id) == 0) {
            return &table->services[i];
        }
    }
    return NULL;
}

struct checkup *service_table_find_check(const struct service_table *table, const char *id)
{
    for (size_t i = 0; i < table->checks_count; i++) {
        if (strcmp(table->checks[i].id, id) == 0) {
            return &table->checks[i];
        }
    }
    return NULL;
}

static bool set_service(struct service_table *table, struct task *t, const struct service_spec *s)
{
    struct service_spec *old = service_table_find(table, s->id);

    if (old != NULL) {
        *old = *s;
        return true;
    }
    if (table->services_count == SERVICE_TABLE_SERVICES_MAX) {
        return task_fail(t, 413, "A gateway can have at most %d services",
                         SERVICE_TABLE_SERVICES_MAX);
    }
    append_service(table, t, s);
    return true;
}

bool service_table_set_check(struct service_table *table, struct task *t, const struct checkup *c)
{
    struct checkup *old = service_table_find_check(table, c->id);
    bool is_of_node = c->kind == CHECKUP_MAINTENANCE && c->service_id[0] == '\0';

    if (!is_of_node && service_table_find(table, c->service_id) == NULL) {
        return task_fail(t, 404, "ServiceID \"%s\" does not exist", c->service_id);
    }
    if (old != NULL) {
        *old = *c;
        return true;
    }
    if (table->checks_count == SERVICE_TABLE_CHECKS_MAX) {
        return task_fail(t, 413, "A gateway can have at most %d checks", SERVICE_TABLE_CHECKS_MAX);
    }
    append_check(table, t, c);
    return true;
}

/* Sets the state of a check that is being registered or loaded. */
static void begin_check(const struct service_table *table, struct checkup *c)
{
    const struct checkup *old = service_table_find_check(table, c->id);
    uint64_t now_ms = clock_now_ms();

    c->state.since_ms = now_ms;
    if (old != NULL) {
        c->state = old->state;
    }
    c->state.probe = NULL;
    c->state.due_ms = now_ms;
    if (c->kind == CHECKUP_TTL) {
        c->state.due_ms += c->period_ms;
    }
}

static void remove_checks_of(struct service_table *table, const char *service_id)
{
    size_t kept = 0;

    for (size_t i = 0; i < table->checks_count; i++) {
        if (strcmp(table->checks[i].service_id, service_id) != 0) {
            table->checks[kept++] = table->checks[i];
        }
    }
    table->checks_count = kept;
}

static void collect_check(struct service_table *given, struct fields f)
{
    struct checkup c;

    if (fields_is_empty(f)) {
        return;
    }
    if (checkup_parse(f, &c)) {
        append_check(given, f.task, &c);
    }
}

/* Returns the checks of a registration, with Consul's default IDs and names. */
static struct service_table read_checks(struct fields f, const struct service_spec *s)
{
    struct service_table given = {0};
    struct fields *elements;
    size_t count = fields_elements(fields_get(f, "Checks"), &elements);

    collect_check(&given, fields_get(f, "Check"));
    for (size_t i = 0; i < count; i++) {
        collect_check(&given, elements[i]);
    }
    for (size_t i = 0; i < given.checks_count; i++) {
        struct checkup *c = &given.checks[i];

        if (c->service_id[0] != '\0' && strcmp(c->service_id, s->id) != 0) {
            task_fail(f.task, 400, "Invalid check: ServiceID must be the ID of its service");
        }
        c->service_id = s->id;
        if (c->id[0] == '\0' && given.checks_count == 1) {
            c->id = task_format(f.task, "service:%s", s->id);
        } else if (c->id[0] == '\0') {
            c->id = task_format(f.task, "service:%s:%zu", s->id, i + 1);
        }
        if (c->name[0] == '\0') {
            c->name = task_format(f.task, "Service '%s' check", s->name);
        }
    }
    return given;
}

bool service_table_register(struct service_table *table, struct fields f, bool replace_checks)
{
    struct service_table given;
    struct service_spec s;

    if (!service_spec_parse(f, &s)) {
        return false;
    }
    given = read_checks(f, &s);
    for (size_t i = 0; i < given.checks_count; i++) {
        begin_check(table, &given.checks[i]);
    }
    if (replace_checks) {
        remove_checks_of(table, s.id);
    }
    set_service(table, f.task, &s);
    for (size_t i = 0; i < given.checks_count; i++) {
        service_table_set_check(table, f.task, &given.checks[i]);
    }
    return !f.task->failed;
}

bool service_table_register_check(struct service_table *table, struct fields f)
{
    struct checkup c;

    if (!checkup_parse(f, &c)) {
        return false;
    }
    if (c.name[0] == '\0') {
        return task_fail(f.task, 400, "Missing check name");
    }
    if (c.service_id[0] == '\0') {
        return task_fail(f.task, 400, "callsign does not support node checks: set ServiceID");
    }
    if (c.id[0] == '\0') {
        c.id = c.name;
    }
    begin_check(table, &c);
    return service_table_set_check(table, f.task, &c);
}

void service_table_remove(struct service_table *table, const char *id)
{
    struct service_spec *s = service_table_find(table, id);

    if (s != NULL) {
        remove_checks_of(table, id);
        table->services_count--;
        *s = table->services[table->services_count];
    }
}

void service_table_remove_check(struct service_table *table, const char *id)
{
    struct checkup *c = service_table_find_check(table, id);

    /* The order stays, so that the instances of other services do not change. */
    if (c != NULL) {
        table->checks_count--;
        memmove(c, c + 1, (size_t)(table->checks + table->checks_count - c) * sizeof *c);
    }
}

void service_table_put(struct task *t, const struct service_table *table)
{
    task_put_number(t, "{\"Version\":", FORMAT_VERSION);
    for (size_t i = 0; i < table->services_count; i++) {
        text_put_string(&t->out, "}\n{\"Service\":");
        service_spec_put_definition(t, &table->services[i]);
    }
    for (size_t i = 0; i < table->checks_count; i++) {
        text_put_string(&t->out, "}\n{\"Check\":");
        checkup_put_definition(t, &table->checks[i]);
        task_put_number(t, ",\"Due\":", table->checks[i].state.valid_until_wall_ms);
        if (table->checks[i].kind == CHECKUP_MAINTENANCE) {
            text_put_string(&t->out, ",\"Maintenance\":true");
        }
    }
    text_put_string(&t->out, "}\n{\"End\":true}\n");
}

/* As in Consul, a check begins as critical, because the host may have been down for long. Only an
 * update that is younger than its TTL still counts. The client then has a full TTL to renew. */
static void read_saved_check(struct service_table *table, struct fields line)
{
    struct checkup c;

    if (!checkup_parse(fields_get(line, "Check"), &c)) {
        return;
    }
    if (fields_bool(fields_get(line, "Maintenance"))) {
        c.kind = CHECKUP_MAINTENANCE;
    }
    if (c.kind == CHECKUP_TTL) {
        c.state.valid_until_wall_ms = fields_number(fields_get(line, "Due"));
    }
    if (c.state.valid_until_wall_ms <= clock_wall_ms()) {
        c.state.status = CHECKUP_CRITICAL;
    }
    begin_check(table, &c);
    service_table_set_check(table, line.task, &c);
}

/* Returns whether the line is the end mark. */
static bool read_saved_line(struct service_table *table, struct fields line, size_t number)
{
    if (number == 1) {
        if (fields_number(fields_get(line, "Version")) != FORMAT_VERSION) {
            task_fail(line.task, 400, "Version must be %d", FORMAT_VERSION);
        }
    } else if (fields_get(line, "Service").present) {
        service_table_register(table, fields_get(line, "Service"), false);
    } else if (fields_get(line, "Check").present) {
        read_saved_check(table, line);
    } else {
        fields_allow(line, "End");
    }
    return fields_bool(fields_get(line, "End"));
}

bool service_table_parse(struct task *t, const char *text, size_t size,
                         struct service_table *ret_table)
{
    static const char bom[] = "\xef\xbb\xbf";
    struct service_table table = {0};
    char *rest = task_copy(t, text, size);
    bool has_ended = false;

    if (strlen(rest) != size) {
        return task_fail(t, 400, "it has a NUL byte");
    }
    if (strncmp(rest, bom, strlen(bom)) == 0) {
        rest += strlen(bom);
    }
    for (size_t number = 1; rest != NULL; number++) {
        const char *line = strsep(&rest, "\n");

        if (number > 1 && line[strspn(line, " \t\r")] == '\0') {
            continue;
        }
        has_ended = read_saved_line(&table, fields_parse(t, line, strlen(line)), number);
        if (t->failed) {
            service_spec_explain(t, t->status, task_format(t, ", in line %zu", number));
            return false;
        }
    }
    if (!has_ended) {
        return task_fail(t, 400, "its last line must be {\"End\":true}");
    }
    *ret_table = table;
    return true;
}
