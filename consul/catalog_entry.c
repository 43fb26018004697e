#include "consul/catalog_entry.h"

#include <string.h>

#include "consul/config.h"
#include "consul/task.h"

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

static void put_stored_entry(struct task *t, const struct service_table *table,
                             const struct service_spec *s, const struct consul_config *config)
{
    task_put_string(t, "{\"Node\":", config->node_name);
    task_put_string(t, ",\"Address\":", config->advertise);
    text_put_string(&t->out, ",\"Service\":");
    service_spec_put_definition(t, s);
    text_put_string(&t->out, ",\"Checks\":[");
    for (size_t i = 0; i < table->checks_count; i++) {
        if (strcmp(table->checks[i].service_id, s->id) == 0) {
            struct checkup_summary c = checkup_summarize(&table->checks[i]);

            task_put_comma(t);
            task_put_string(t, "{\"ID\":", c.id);
            task_put_string(t, ",\"Name\":", c.name);
            task_put_string(t, ",\"Notes\":", c.notes);
            task_put_string(t, ",\"Type\":", c.type);
            task_put_string(t, ",\"Status\":", c.status);
            text_put_string(&t->out, "}");
        }
    }
    text_put_string(&t->out, "]}");
}

struct pair_list catalog_entry_format_all(struct task *t, const struct service_table *table,
                                          const struct consul_config *config)
{
    struct pair_list list = {.count = table->services_count};
    struct task value;

    list.items = task_alloc(t, list.count * sizeof *list.items);
    task_init(&value, NULL);
    for (size_t i = 0; i < list.count; i++) {
        const struct service_spec *s = &table->services[i];
        const char *prefix = catalog_entry_prefix(t, s->name);

        text_clear(&value.out);
        put_stored_entry(&value, table, s, config);
        if (value.out.failed) {
            task_fail(t, 500, "no memory for the service %s", s->id);
        }
        list.items[i].key = task_format(t, "%s%s/%s", prefix, config->node_name, s->id);
        list.items[i].bytes = task_copy(t, text_string(&value.out), value.out.len);
        list.items[i].size = value.out.len;
    }
    task_fini(&value);
    return list;
}

bool catalog_entry_parse(struct task *t, const struct pair *p, struct catalog_entry *ret_entry)
{
    struct fields f = fields_parse(t, p->bytes, p->size);
    struct catalog_entry e = {0};
    struct fields *checks;

    e.node = fields_string(fields_get(f, "Node"));
    e.address = fields_string(fields_get(f, "Address"));
    e.checks_count = fields_elements(fields_get(f, "Checks"), &checks);
    e.checks = task_alloc(t, e.checks_count * sizeof *e.checks);
    for (size_t i = 0; i < e.checks_count; i++) {
        e.checks[i].id = fields_string(fields_get(checks[i], "ID"));
        e.checks[i].name = fields_string(fields_get(checks[i], "Name"));
        e.checks[i].notes = fields_string(fields_get(checks[i], "Notes"));
        e.checks[i].type = fields_string(fields_get(checks[i], "Type"));
        e.checks[i].status = fields_string(fields_get(checks[i], "Status"));
        e.checks[i].output = "";
    }
    if (service_spec_parse(fields_get(f, "Service"), &e.service)) {
        *ret_entry = e;
        return true;
    }
    /* The request is not at fault. */
    if (t->status != 429) {
        service_spec_explain(t, 500, task_format(t, ", in the stored value %s", p->key));
    }
    return false;
}
