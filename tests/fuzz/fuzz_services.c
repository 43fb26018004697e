/*
 * Fuzzes the gateway's parsers for services: registrations, the services file, entries of the
 * catalog, and lists of networks. No check is run. What is accepted must be readable again from the
 * services file and from the catalog.
 */
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "consul/catalog/catalog_entry.h"
#include "consul/config.h"
#include "consul/services/check_guard.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum { INPUT_BYTES_MAX = 16384 }; /* no text that derives from it reaches a limit of the parser */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void verify_table(struct task *t, const struct service_table *table)
{
    static const struct consul_config config = {.node_name = "node", .advertise = "127.0.0.1"};
    struct pair_list entries = catalog_entry_format_all(t, table, &config);
    struct service_table again = {0};

    service_table_put(t, table);
    service_table_parse(t, t->out.data, t->out.len, &again);
    CHECK(!t->failed);
    CHECK(again.services_count == table->services_count);
    CHECK(again.checks_count == table->checks_count);
    for (size_t i = 0; i < again.checks_count; i++) {
        CHECK(strcmp(again.checks[i].id, table->checks[i].id) == 0);
        CHECK(strcmp(again.checks[i].target, table->checks[i].target) == 0);
        CHECK(again.checks[i].period_ms == table->checks[i].period_ms);
        CHECK(again.checks[i].headers_count == table->checks[i].headers_count);
    }
    for (size_t i = 0; i < entries.count; i++) {
        struct catalog_entry entry;
        bool is_read = catalog_entry_parse(t, &entries.items[i], &entry);

        CHECK(is_read);
        CHECK(strcmp(entry.service.id, table->services[i].id) == 0);
        CHECK(strstr(entries.items[i].key, PAIR_NOTE) == NULL);
    }
}

static void try_service(struct task *t)
{
    struct service_table table = {0};

    if (service_table_register(&table, fields_parse(t, t->body, t->body_size), true)) {
        verify_table(t, &table);
    }
}

static void try_check(struct task *t)
{
    static const char web[] = "{\"Name\":\"web\"}";
    struct service_table table = {0};

    service_table_register(&table, fields_parse(t, web, strlen(web)), false);
    if (service_table_register_check(&table, fields_parse(t, t->body, t->body_size))) {
        verify_table(t, &table);
    }
}

static void try_file(struct task *t)
{
    struct service_table table;

    if (service_table_parse(t, t->body, t->body_size, &table)) {
        verify_table(t, &table);
    }
}

static void try_entry(struct task *t)
{
    const struct pair stored = {.key = "key", .bytes = t->body, .size = t->body_size};
    struct catalog_entry entry;

    if (!catalog_entry_parse(t, &stored, &entry)) {
        CHECK(t->status == 500);
        return;
    }
    service_spec_put(t, &entry.service);
    fields_parse(t, task_copy(t, t->out.data, t->out.len), t->out.len);
    CHECK(!t->failed);
}

static void try_networks(struct task *t)
{
    struct check_guard guard = {0};

    check_guard_parse(task_copy(t, t->body, t->body_size), &guard);
    for (unsigned i = 0; i < guard.count; i++) {
        CHECK(guard.networks[i].bits <= 8 * sizeof guard.networks[i].bytes);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void (*const parsers[])(struct task *) = {
        try_service, try_check, try_file, try_entry, try_networks,
    };
    static struct store store = {.datacenter = "dc1"};

    if (size > INPUT_BYTES_MAX) {
        return 0;
    }
    for (size_t i = 0; i < sizeof parsers / sizeof *parsers; i++) {
        struct task t;

        task_init(&t, &store);
        t.body = (const char *)data;
        t.body_size = size;
        parsers[i](&t);
        task_fini(&t);
    }
    return 0;
}
