#include "http/entry.h"

#include <string.h>

#include "base/buf.h"
#include "base/decimal.h"
#include "http/json.h"
#include "raft_fsm/registry/registry.h"
#include "web/uri.h"

/* The text before and after the name is formatted into one buffer first. Appending each piece to
 * the response would take longer, and a page has up to 1000 entries. */
void entry_put_fields(struct buf *out, const struct entry *e)
{
    char text[ENTRY_BYTES_MAX];
    char *at = stpcpy(text, "{\"node_id\":");

    at += decimal_format(e->owner.node_id, at);
    at = stpcpy(at, ",\"process_id\":");
    at += decimal_format(e->owner.process_id, at);
    at = stpcpy(at, ",\"name\":");
    buf_put(out, text, (size_t)(at - text));
    json_put_text(out, e->name, e->name_len);
    at = stpcpy(text, ",\"env_id\":");
    at += decimal_format(e->env_id, at);
    at = stpcpy(at, ",\"revision\":");
    at += decimal_format(e->owner.revision, at);
    buf_put(out, text, (size_t)(at - text));
}

void entry_put(struct buf *out, const struct entry *e)
{
    entry_put_fields(out, e);
    buf_put_char(out, '}');
}

char *entry_target(const struct entry *e)
{
    struct buf out;
    size_t len;

    buf_init(&out, ENTRY_TARGET_MAX + 1);
    buf_put_string(&out, "/api/registry?env_id=");
    buf_put_decimal(&out, e->env_id);
    buf_put_string(&out, "&name=");
    uri_put_value(&out, e->name, e->name_len);
    buf_put_char(&out, '\0');
    if (out.overflow) {
        buf_fini(&out);
        return NULL;
    }
    return (char *)buf_take(&out, &len);
}
