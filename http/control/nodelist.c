#include "http/control/nodelist.h"

#include <stdlib.h>
#include <string.h>

#include "base/address.h"
#include "base/mem.h"
#include "http/control/node_name.h"
#include "http/json.h"
#include "runtime_list.h"

static bool has_attribute(const struct runtime_list_node *n, const struct command_attribute *wanted)
{
    struct command_attribute a;
    size_t at = 0;

    while (command_node_next_attribute(n->attributes, n->attributes_len, &at, &a)) {
        if (a.key_len == wanted->key_len && memcmp(a.key, wanted->key, a.key_len) == 0) {
            return a.value_len == wanted->value_len &&
                   memcmp(a.value, wanted->value, a.value_len) == 0;
        }
    }
    return false;
}

static bool has_all(const struct runtime_list_node *n, const struct command_attribute *wanted,
                    unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (!has_attribute(n, &wanted[i])) {
            return false;
        }
    }
    return true;
}

/* Whether the address of the node is an IP address with a port. Nodes reject the whole list if it
 * has any other address, which an operator may have set with PUT /api/nodes/{id}. */
static bool has_address(const struct runtime_list_node *n)
{
    char text[ADDRESS_TEXT_MAX];
    struct address address;

    if (n->address_len == 0 || n->address_len >= sizeof(text)) {
        return false;
    }
    memcpy(text, n->address, n->address_len);
    text[n->address_len] = '\0';
    return address_parse(text, &address) && address_is_numeric(&address);
}

static void put_node(struct buf *out, const struct runtime_list_node *n)
{
    char name[NODE_NAME_DIGITS + 1];

    node_name_format(n->runtime.uuid, name);
    buf_put_string(out, "{\"id\":");
    buf_put_decimal(out, n->runtime.id);
    buf_put_string(out, ",\"address\":");
    json_put_text(out, n->address, n->address_len);
    buf_put_string(out, ",\"name\":");
    json_put_string(out, name);
    buf_put_char(out, '}');
}

void nodelist_put(struct buf *out, const struct runtime_list *r,
                  const struct command_attribute *wanted, unsigned count)
{
    const char *separator = "";

    buf_put_string(out, "{\"nodes\":[");
    for (unsigned i = 0; i < r->count; i++) {
        const struct runtime_list_node *n = &r->at[i];

        if (n->up && n->runtime.state != RUNTIME_REMOVED && has_address(n) &&
            has_all(n, wanted, count)) {
            buf_put_string(out, separator);
            put_node(out, n);
            separator = ",";
        }
    }
    buf_put_string(out, "]}");
}

struct nodelist *nodelist_new(const struct runtime_list *r)
{
    struct nodelist *l = mem_zalloc(1, sizeof(*l));

    l->holders = 1;
    buf_init(&l->text, ((size_t)r->count + 1) * NODELIST_NODE_BYTES_MAX);
    nodelist_put(&l->text, r, NULL, 0);
    buf_trim(&l->text);
    return l;
}

struct nodelist *nodelist_hold(struct nodelist *l)
{
    l->holders++;
    return l;
}

void nodelist_release(struct nodelist *l)
{
    if (l == NULL) {
        return;
    }
    l->holders--;
    if (l->holders == 0) {
        buf_fini(&l->text);
        free(l);
    }
}
