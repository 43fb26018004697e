/*
 * Pages against a plain array: whoever follows `next` gets exactly the names
 * asked for, in order, whatever the limits cut.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "core/core_list.h"
#include "raft_fsm/registry/registry.h"

enum { NAMES = 25000, NODES = 5, ENV = 7, LONG_NAMES = 300 };

static const uint8_t hash_key[16];

static void put(struct registry *r, uint64_t env_id, const char *name, uint64_t node_id)
{
    const struct command c = {.op = COMMAND_PUT,
                              .env_id = env_id,
                              .name = name,
                              .name_len = strlen(name),
                              .node_id = node_id,
                              .process_id = 1};
    struct verdict v;

    registry_apply(r, &c, 0, &v);
    assert_int_equal(v.err, ERR_OK);
}

/* Every third number is of node 1, the others of nodes that nobody asks for. */
static uint64_t node_of(unsigned i)
{
    return i < NAMES / 2 ? 2 + i % NODES : 1 + i % 3;
}

static struct registry *make(void)
{
    const struct command lease = {
        .op = COMMAND_NODE_UP, .node_id = 1, .node.ttl_ms = COMMAND_TTL_MIN_MS};
    struct registry *r = registry_new(hash_key);
    struct verdict v;
    char name[16];

    registry_apply(r, &lease, 0, &v);
    assert_int_equal(v.err, ERR_OK);
    for (unsigned i = 0; i < NAMES; i++) {
        snprintf(name, sizeof name, "n%05u", i);
        put(r, ENV, name, node_of(i));
        put(r, ENV + (i % 2 == 0 ? 1 : -1), name, 1);
    }
    return r;
}

/* Node 1 has a lease. */
static bool wanted(const struct service_list *list, unsigned i)
{
    return (!list->by_node || node_of(i) == list->node_id) && (!list->unleased || node_of(i) != 1);
}

/* Follows the pages; returns how many there were. */
static unsigned follow(struct registry *r, struct service_list list)
{
    char after[COMMAND_NAME_MAX];
    char expected[16];
    unsigned pages = 0;
    unsigned i = 0;
    bool more = true;

    while (more) {
        struct service_page *page = core_list(r, ENV, &list);

        assert_true(page->count <= list.limit);
        for (unsigned k = 0; k < page->count; k++, i++) {
            for (;; i++) {
                snprintf(expected, sizeof expected, "n%05u", i);
                if (wanted(&list, i) && strncmp(expected, list.prefix_len > 0 ? list.prefix : "",
                                                list.prefix_len) == 0) {
                    break;
                }
                assert_true(i < NAMES);
            }
            assert_int_equal(page->entries[k].name_len, 6);
            assert_memory_equal(page->entries[k].name, expected, 6);
            assert_int_equal(page->entries[k].owner.node_id, node_of(i));
            assert_int_equal(page->entries[k].env_id, ENV);
        }
        more = page->more;
        memcpy(after, page->next, page->next_len);
        list.after = after;
        list.after_len = page->next_len;
        pages++;
        free(page);
    }
    for (; i < NAMES; i++) {
        snprintf(expected, sizeof expected, "n%05u", i);
        assert_true(!wanted(&list, i) ||
                    (list.prefix_len > 0 && strncmp(expected, list.prefix, list.prefix_len) != 0));
    }
    return pages;
}

static void pages_have_all_and_nothing_else(void **state)
{
    struct registry *r = make();

    (void)state;
    assert_int_equal(follow(r, (struct service_list){.limit = 1000}), NAMES / 1000);
    assert_int_equal(follow(r, (struct service_list){.limit = 999}), NAMES / 999 + 1);
    assert_int_equal(follow(r, (struct service_list){.prefix = "n01", .prefix_len = 3, .limit = 7}),
                     143);
    assert_int_equal(follow(r, (struct service_list){.prefix = "x", .prefix_len = 1, .limit = 1}),
                     1);
    /* Node 1 has nothing in the first half: the work for a page is bounded all the same. */
    assert_true(follow(r, (struct service_list){.by_node = true, .node_id = 1, .limit = 1000}) > 2);
    assert_int_equal(follow(r, (struct service_list){.by_node = true, .node_id = 9, .limit = 1}),
                     3);
    assert_true(follow(r, (struct service_list){.unleased = true, .limit = 1000}) > 17);
    registry_free(r);
}

static void long_names_shorten_a_page(void **state)
{
    const struct service_list list = {.limit = SERVICE_PAGE_MAX};
    struct registry *r = registry_new(hash_key);
    char name[COMMAND_NAME_MAX + 1];
    struct service_page *page;

    (void)state;
    for (unsigned i = 0; i < LONG_NAMES; i++) {
        memset(name, 'x', sizeof name);
        snprintf(name + COMMAND_NAME_MAX - 4, 5, "%04u", i);
        put(r, ENV, name, 1);
    }
    page = core_list(r, ENV, &list);
    assert_int_equal(page->count, SERVICE_PAGE_NAMES_MAX / COMMAND_NAME_MAX);
    assert_true(page->more);
    assert_int_equal(page->next_len, COMMAND_NAME_MAX);
    free(page);
    registry_free(r);
}

/* The longest name with the longest address fits into a page of one entry. */
static void addresses_shorten_a_page(void **state)
{
    struct service_list list = {.with_addresses = true, .limit = SERVICE_PAGE_MAX};
    char name[COMMAND_NAME_MAX + 1], address[COMMAND_ADDRESS_MAX];
    const struct command lease = {
        .op = COMMAND_NODE_UP,
        .node_id = 1,
        .node = {.ttl_ms = COMMAND_TTL_MIN_MS, .address = address, .address_len = sizeof address}};
    struct registry *r = registry_new(hash_key);
    struct service_page *page, *single;
    struct verdict v;

    (void)state;
    memset(address, 'a', sizeof address);
    registry_apply(r, &lease, 0, &v);
    assert_int_equal(v.err, ERR_OK);
    for (unsigned i = 0; i < LONG_NAMES; i++) {
        memset(name, 'x', sizeof name);
        snprintf(name + COMMAND_NAME_MAX - 4, 5, "%04u", i);
        put(r, ENV, name, 1);
    }
    page = core_list(r, ENV, &list);
    list.limit = 1;
    single = core_list(r, ENV, &list);
    registry_free(r); /* pages have their own copies */

    assert_int_equal(single->count, 1);
    assert_int_equal(page->count, SERVICE_PAGE_NAMES_MAX / (COMMAND_NAME_MAX + sizeof address));
    assert_true(page->more);
    assert_memory_equal(page->next, page->entries[page->count - 1].name, COMMAND_NAME_MAX);
    for (unsigned i = 0; i < page->count; i++) {
        assert_int_equal(page->addresses[i].len, sizeof address);
        assert_memory_equal(page->addresses[i].text, address, sizeof address);
    }
    free(single);
    free(page);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pages_have_all_and_nothing_else),
        cmocka_unit_test(long_names_shorten_a_page),
        cmocka_unit_test(addresses_shorten_a_page),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
