#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "http/control/nodelist.h"
#include "runtime_list.h"

/* Sets a node that lives; `attributes` belongs to the caller. */
static void set_node(struct runtime_list_node *n, uint64_t id, const char *address,
                     const struct buf *attributes)
{
    *n = (struct runtime_list_node){
        .runtime = {.id = id, .uuid = {(uint8_t)id}, .state = RUNTIME_STARTED},
        .up = true,
        .address = address,
        .address_len = strlen(address),
        .attributes = attributes->data,
        .attributes_len = attributes->len,
    };
}

static void expect(const struct runtime_list *r, const struct command_attribute *wanted,
                   unsigned count, const char *text)
{
    struct buf out;

    buf_init(&out, 4096);
    nodelist_put(&out, r, wanted, count);
    buf_put_char(&out, '\0');
    assert_string_equal((char *)out.data, text);
    buf_fini(&out);
}

#define NODE_2                                                                                     \
    "{\"id\":2,\"address\":\"127.0.0.1:1025\",\"name\":\"02000000-0000-0000-0000-000000000000\"}"
#define NODE_3                                                                                     \
    "{\"id\":3,\"address\":\"[::1]:1025\",\"name\":\"03000000-0000-0000-0000-000000000000\"}"

static void test_list(void **state)
{
    struct command_attribute group = {"group", 5, "workers", 7}, zone = {"zone", 4, "a", 1};
    struct command_attribute both[] = {group, zone}, other = {"group", 5, "worker", 6};
    struct runtime_list *r = calloc(1, sizeof(*r) + 6 * sizeof(r->at[0]));
    struct buf none, tags;
    struct nodelist *l;

    (void)state;
    assert_non_null(r);
    expect(r, NULL, 0, "{\"nodes\":[]}");
    buf_init(&none, 1);
    buf_init(&tags, 100);
    assert_true(command_node_put_attributes(&group, 1, &tags));
    r->count = 6;
    set_node(&r->at[0], 2, "127.0.0.1:1025", &tags);
    set_node(&r->at[1], 3, "[::1]:1025", &none);
    /* None of these may be in the list. */
    set_node(&r->at[2], 4, "127.0.0.1:1025", &tags);
    r->at[2].up = false;
    set_node(&r->at[3], 5, "127.0.0.1:1025", &tags);
    r->at[3].runtime.state = RUNTIME_REMOVED;
    set_node(&r->at[4], 6, "host.example:1025", &tags);
    set_node(&r->at[5], 7, "", &tags);
    expect(r, NULL, 0, "{\"nodes\":[" NODE_2 "," NODE_3 "]}");
    expect(r, &group, 1, "{\"nodes\":[" NODE_2 "]}");
    expect(r, both, 2, "{\"nodes\":[]}");
    expect(r, &other, 1, "{\"nodes\":[]}");
    l = nodelist_new(r);
    assert_int_equal(l->text.len, strlen("{\"nodes\":[" NODE_2 "," NODE_3 "]}"));
    assert_false(l->text.overflow);
    nodelist_release(l);
    buf_fini(&tags);
    free(r);
}

/* Longer ids and addresses would not fit. */
static void test_longest_node(void **state)
{
    static const char address[] = "[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff]:65535";
    struct runtime_list *r = calloc(1, sizeof(*r) + sizeof(r->at[0]));
    struct buf none;
    struct nodelist *l;

    (void)state;
    assert_non_null(r);
    buf_init(&none, 1);
    r->count = 1;
    set_node(&r->at[0], INT64_MAX, address, &none);
    l = nodelist_new(r);
    assert_false(l->text.overflow);
    assert_true(l->text.len <= NODELIST_NODE_BYTES_MAX);
    nodelist_release(l);
    free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_list),
        cmocka_unit_test(test_longest_node),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
