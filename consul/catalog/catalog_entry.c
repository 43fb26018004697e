#include "consul/catalog/catalog_entry.h"

#include <inttypes.h>
#include <string.h>

#include "consul/config.h"
#include "consul/task/task.h"

#define CHECKS_BEGIN ",\"Checks\":["
#define DEATH_BEGIN  "{\"Died\":"

const char *catalog_entry_prefix(struct task *t, const char *name)
{
    char *prefix = task_format(t, CATALOG_PREFIX "%s/", name);

    for (char *c = prefix; *c != '\0'; c++) {
        if (*c >= 'A' && *c <= 'Z') {
            *c += 'a' - 'A';
        }
    }
    return prefix;
}

const char *catalog_entry_kept_key(struct task *t, const char *live_key)
{
    return task_format(t, CATALOG_KEPT_PREFIX "%s", live_key + strlen(PAIR_HIDDEN));
}

const char *catalog_entry_live_key(struct task *t, const char *kept_key)
{
    return task_format(t, PAIR_HIDDEN "%s", kept_key + strlen(CATALOG_KEPT_PREFIX));
}

const char *catalog_entry_node(struct task *t, const char *key)
{
    const size_t skipped = pair_is_below(key, CATALOG_PREFIX) ? strlen(CATALOG_PREFIX) : 0;
    const char *slash = strchr(key + skipped, '/');

    if (slash == NULL) {
        return "";
    }
    return task_copy(t, slash + 1, strcspn(slash + 1, "/"));
}

static void put_stored_checks(struct task *t, const struct service_table *table,
                              const char *service_id)
{
    uint64_t deregister_ms = UINT64_MAX;

    text_put_string(&t->out, CHECKS_BEGIN);
    for (size_t i = 0; i < table->checks_count; i++) {
        const struct checkup *check = &table->checks[i];
        const bool is_of_node = check->service_id[0] == '\0';
        struct checkup_summary c;

        if (!is_of_node && strcmp(check->service_id, service_id) != 0) {
            continue;
        }
        c = checkup_summarize(check);
        task_put_comma(t);
        task_put_string(t, "{\"ID\":", c.id);
        task_put_string(t, ",\"Name\":", c.name);
        task_put_string(t, ",\"Notes\":", c.notes);
        task_put_string(t, ",\"Type\":", c.type);
        task_put_string(t, ",\"Status\":", c.status);
        text_put_string(&t->out, is_of_node ? ",\"OfNode\":true}" : "}");
        if (check->deregister_ms != 0 && check->deregister_ms < deregister_ms) {
            deregister_ms = check->deregister_ms;
        }
    }
    text_put_string(&t->out, "]");
    if (deregister_ms != UINT64_MAX) {
        task_put_number(t, ",\"DeregisterMs\":", deregister_ms);
    }
}

struct pair catalog_entry_format(struct task *t, const struct service_table *table,
                                 const struct service_spec *s, const struct consul_config *config)
{
    struct pair p = pair_absent("");
    struct task value;

    task_init(&value, NULL);
    task_put_string(&value, "{\"Node\":", config->node_name);
    task_put_string(&value, ",\"Address\":", config->advertise);
    if (s == NULL) {
        p.key = task_format(t, CATALOG_NODE_PREFIX "%s/", config->node_name);
        put_stored_checks(&value, table, "");
    } else {
        p.key =
            task_format(t, "%s%s/%s", catalog_entry_prefix(t, s->name), config->node_name, s->id);
        text_put_string(&value.out, ",\"Service\":");
        service_spec_put_definition(&value, s);
        put_stored_checks(&value, table, s->id);
    }
    text_put_string(&value.out, "}");
    if (value.out.failed) {
        task_fail(t, 500, "no memory for an entry of the catalog");
    }
    p.bytes = task_copy(t, text_string(&value.out), value.out.len);
    p.size = value.out.len;
    task_fini(&value);
    return p;
}

struct pair_list catalog_entry_format_all(struct task *t, const struct service_table *table,
                                          const struct consul_config *config)
{
    struct pair_list list = {.count = table->services_count};

    list.items = task_alloc(t, (list.count + 1) * sizeof *list.items);
    for (size_t i = 0; i < list.count; i++) {
        list.items[i] = catalog_entry_format(t, table, &table->services[i], config);
    }
    return list;
}

bool catalog_entry_has_same_definition(const struct pair *formatted, const struct pair *stored)
{
    const size_t size = (size_t)(strstr(formatted->bytes, CHECKS_BEGIN) - formatted->bytes);

    return stored->size > size && memcmp(formatted->bytes, stored->bytes, size) == 0;
}

const char *catalog_entry_add_death(struct task *t, const char *bytes, uint64_t wall_ms)
{
    return task_format(t, DEATH_BEGIN "%" PRIu64 ",%s", wall_ms, bytes + strspn(bytes, "{"));
}

bool catalog_entry_has_death(const char *bytes)
{
    return strncmp(bytes, DEATH_BEGIN, strlen(DEATH_BEGIN)) == 0;
}

bool catalog_entry_parse(struct task *t, const struct pair *p, struct catalog_entry *ret_entry)
{
    struct fields f = fields_parse(t, p->bytes, p->size);
    struct catalog_entry e = {
        .key = p->key, .is_alive = p->exists, .service = {.id = "", .name = ""}};
    struct fields *checks;

    e.is_node = pair_is_below(p->key, CATALOG_NODE_PREFIX);
    e.node = fields_string(fields_get(f, "Node"));
    e.address = fields_string(fields_get(f, "Address"));
    e.deregister_ms = fields_number(fields_get(f, "DeregisterMs"));
    e.died_wall_ms = fields_number(fields_get(f, "Died"));
    e.checks_count = fields_elements(fields_get(f, "Checks"), &checks);
    e.checks = task_alloc(t, e.checks_count * sizeof *e.checks);
    for (size_t i = 0; i < e.checks_count; i++) {
        struct checkup_summary *c = &e.checks[i].summary;

        c->id = fields_string(fields_get(checks[i], "ID"));
        c->name = fields_string(fields_get(checks[i], "Name"));
        c->notes = fields_string(fields_get(checks[i], "Notes"));
        c->type = fields_string(fields_get(checks[i], "Type"));
        c->status = fields_string(fields_get(checks[i], "Status"));
        c->output = "";
        e.checks[i].is_of_node = fields_bool(fields_get(checks[i], "OfNode"));
    }
    if (!e.is_node) {
        service_spec_parse(fields_get(f, "Service"), &e.service);
    }
    if (!t->failed) {
        *ret_entry = e;
        return true;
    }
    /* The request is not at fault. */
    if (t->status != 429) {
        service_spec_explain(t, 500, task_format(t, ", in the stored value %s", p->key));
    }
    return false;
}
