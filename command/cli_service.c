/*
 * callsign service list: the instances that gateways have published, and their health.
 *
 * An instance is a value, and its gateway lives while the name with the same key is registered. A
 * kept copy of the value outlasts the gateway. Unlike a gateway's reads, this command never writes.
 */
#include <inttypes.h>
#include <string.h>

#include "command/cli_state.h"
#include "command/print_table.h"
#include "consul/catalog/catalog_entry.h"
#include "consul/keys/whole.h"

enum { SERVICE, INSTANCE, HEALTH, HOST, ADDRESS, PORT, TAGS, FAILING, COLUMNS_N };

static const char *const headings[COLUMNS_N + 1] = {"SERVICE", "INSTANCE", "HEALTH", "HOST",
                                                    "ADDRESS", "PORT",     "TAGS",   "FAILING"};

/* Stored values or names. Their keys are shortened to NAME/NODE/ID. */
struct service_records {
    struct whole *w;
    const char *root; /* what precedes NAME */
    struct records_list list;
};

static bool keep_instance(void *data, const struct callsign_value_item *item)
{
    struct service_records *s = data;
    struct records_item copy = {.size = item->size};

    if (strstr(item->key, PAIR_NOTE) == NULL) {
        copy.key = task_format(&s->w->task, "%s", item->key + strlen(s->root));
        copy.bytes = task_copy(&s->w->task, item->bytes, item->size);
        whole_append(s->w, &s->list, copy);
    }
    return true;
}

static bool keep_instance_name(void *data, const struct callsign_entry *entry)
{
    return keep_instance(data, &(struct callsign_value_item){.key = entry->name, .bytes = ""});
}

static bool read_instances(struct cli_state *r, struct service_records *s, bool of_names)
{
    struct callsign_value_list values = s->w->query;
    struct callsign_list names = {
        .env_id = values.env_id, .consistency = values.consistency, .at_least = values.at_least};
    const char *service = "";

    if (r->o->name != NULL) {
        service = catalog_entry_prefix(&s->w->task, r->o->name) + strlen(CATALOG_PREFIX);
    }
    values.prefix = task_format(&s->w->task, "%s%s", s->root, service);
    names.prefix = values.prefix;
    if (of_names) {
        return callsign_list(r->c, &names, keep_instance_name, s, &r->answer) == CALLSIGN_DONE;
    }
    return callsign_value_list(r->c, &values, keep_instance, s, &r->answer) == CALLSIGN_DONE;
}

static const char *append_word(struct task *t, const char *list, const char *word)
{
    return list[0] == '\0' ? word : task_format(t, "%s,%s", list, word);
}

static void describe_instance(struct task *t, const struct catalog_entry *e, bool is_alive,
                              const char *cells[COLUMNS_N])
{
    cells[SERVICE] = e->service.name;
    cells[INSTANCE] = e->service.id;
    cells[HEALTH] = is_alive ? "passing" : "critical";
    cells[HOST] = e->node;
    cells[ADDRESS] = e->service.address[0] != '\0' ? e->service.address : e->address;
    cells[PORT] = task_format(t, "%" PRIu64, e->service.port);
    cells[FAILING] = is_alive ? "" : "gateway is down";
    for (size_t i = 0; i < e->service.tags_count; i++) {
        cells[TAGS] = append_word(t, cells[TAGS], e->service.tags[i]);
    }
    for (size_t i = 0; i < e->checks_count; i++) {
        if (strcmp(e->checks[i].summary.status, "passing") == 0) {
            continue;
        }
        cells[FAILING] = append_word(t, cells[FAILING], e->checks[i].summary.name);
        if (strcmp(cells[HEALTH], "critical") != 0) {
            cells[HEALTH] =
                strcmp(e->checks[i].summary.status, "warning") == 0 ? "warning" : "critical";
        }
    }
}

static void print_instance_json(struct task *t, const struct catalog_entry *e,
                                const char *const cells[COLUMNS_N])
{
    text_clear(&t->out); /* it may have the parser's message */
    task_put_string(t, "{\"service\":", cells[SERVICE]);
    task_put_string(t, ",\"instance\":", cells[INSTANCE]);
    task_put_string(t, ",\"health\":", cells[HEALTH]);
    task_put_string(t, ",\"host\":", cells[HOST]);
    task_put_string(t, ",\"address\":", cells[ADDRESS]);
    task_put_number(t, ",\"port\":", e->service.port);
    text_put_string(&t->out, ",\"tags\":[");
    for (size_t i = 0; i < e->service.tags_count; i++) {
        task_put_string(t, i == 0 ? "" : ",", e->service.tags[i]);
    }
    task_put_string(t, "],\"failing\":", cells[FAILING]);
    text_put_string(&t->out, "}\n");
    print_foreign_json(stdout, text_string(&t->out));
}

static void add_instance(const struct cli_state *r, struct print_table *table,
                         const struct records_item *item, bool is_alive)
{
    const char *cells[COLUMNS_N] = {"", item->key, "unknown", "", "", "", "", "entry is malformed"};
    const struct pair p = {.key = item->key, .bytes = item->bytes, .size = item->size};
    struct catalog_entry e = {0};
    struct task t;

    task_init(&t, NULL);
    if (catalog_entry_parse(&t, &p, &e)) {
        describe_instance(&t, &e, is_alive, cells);
    }
    if (print_table_is_full(table)) {
        print_rows_of(stdout, r->form, table);
        print_use_headers(false);
        print_table_begin(table, headings);
    }
    if (r->form == PRINT_JSON) {
        print_instance_json(&t, &e, cells);
    } else {
        for (unsigned c = 0; c < COLUMNS_N; c++) {
            print_table_text(table, c, cells[c]);
        }
        print_table_row(table);
    }
    task_fini(&t);
}

/* Merges the two sorted lists. A live value takes the place of its copy. */
static void print_instances(const struct cli_state *r, const struct records_list *live,
                            const struct records_list *kept, const struct records_list *names)
{
    static struct print_table table;
    size_t k = 0;

    print_table_begin(&table, headings);
    for (size_t i = 0; i < live->count; i++) {
        const char *key = live->items[i].key;

        for (; k < kept->count && strcmp(kept->items[k].key, key) <= 0; k++) {
            if (strcmp(kept->items[k].key, key) != 0) {
                add_instance(r, &table, &kept->items[k], false);
            }
        }
        add_instance(r, &table, &live->items[i], records_find(names, key) != NULL);
    }
    for (; k < kept->count; k++) {
        add_instance(r, &table, &kept->items[k], false);
    }
    if (r->form == PRINT_TABLE && table.rows == 1) {
        (void)printf("no such services in environment %" PRIu64 "\n", r->o->env_id);
    } else if (r->form != PRINT_JSON) {
        print_rows_of(stdout, r->form, &table);
    }
}

enum callsign_result cli_service_list(struct cli_state *r)
{
    struct whole w;
    struct service_records kept = {.w = &w, .root = CATALOG_KEPT_PREFIX "service/"};
    struct service_records live = {.w = &w, .root = CATALOG_PREFIX};
    struct service_records names = live;

    /* In this order, an instance that is registered meanwhile does not look dead. */
    cli_init_whole(r, NULL, &w);
    if (read_instances(r, &kept, false) && read_instances(r, &live, false) &&
        read_instances(r, &names, true)) {
        print_instances(r, &live.list, &kept.list, &names.list);
    }
    whole_fini(&w);
    return cli_finish_quietly(r);
}
