/*
 * / and /console/{file}: the console, a page of static files that uses the same API as all clients.
 * It contains no secrets: without a token that may read, it shows nothing. /log: the last events of
 * this replica, which the console shows.
 */
#include <microhttpd.h>
#include <string.h>

#include "base/recent.h"
#include "http/api/api.h"
#include "http/console.h"
#include "http/server/exchange.h"

static const struct file {
    const char *name;
    const char *type;
    const unsigned char *bytes;
    const size_t *len;
} files[] = {
#define CONSOLE_FILE(name, file, type) {file, type, name, &name##_len},
    CONSOLE_FILES
#undef CONSOLE_FILE
};

static void reply(struct exchange *x, const struct file *f)
{
    x->page = true;
    exchange_reply_document(x, f->type, f->bytes, *f->len);
}

void api_console_page(struct exchange *x)
{
    reply(x, &files[0]);
}

void api_console_file(struct exchange *x)
{
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        if (x->name != NULL && strlen(files[i].name) == x->name_len &&
            memcmp(files[i].name, x->name, x->name_len) == 0) {
            reply(x, &files[i]);
            return;
        }
    }
    exchange_refuse(x, ERR_ROUTE_NOT_FOUND, NULL);
}

/* Does not use the core, so that the log can be read while the core is blocked. */
void api_console_log(struct exchange *x)
{
    recent_put(&x->out);
    x->no_cache = true;
    exchange_reply(x, MHD_HTTP_OK, "text/plain; charset=utf-8");
}
