#include "client/c/net/sse.h"

#include <string.h>

void sse_init(struct sse *s, sse_event_cb on_event, void *data)
{
    *s = (struct sse){.on_event = on_event, .data = data};
    text_init(&s->line, SSE_LINE_MAX);
    text_init(&s->body, SSE_LINE_MAX);
}

void sse_fini(struct sse *s)
{
    text_fini(&s->line);
    text_fini(&s->body);
}

static void begin_event(struct sse *s)
{
    text_clear(&s->body);
    s->type[0] = '\0';
    s->has_id = false;
    s->has_body = false;
}

void sse_restart(struct sse *s)
{
    text_clear(&s->line);
    s->after_cr = false;
    begin_event(s);
}

static bool dispatch(struct sse *s)
{
    struct sse_event event = {.type = s->type[0] != '\0' ? s->type : "message",
                              .data = text_string(&s->body),
                              .id = s->has_id ? s->id : NULL};
    /* By the standard, an event without data is ignored. */
    bool continues = !s->has_body || s->on_event(s->data, &event);

    begin_event(s);
    return continues;
}

/* Copies an event type or id. A value that does not fit cannot be a known one, and becomes "?". */
static void take_word(char *to, size_t size, const char *value)
{
    if (!text_copy(to, size, value, strlen(value))) {
        (void)text_copy(to, size, "?", 1);
    }
}

static void take_field(struct sse *s, const char *name, size_t name_len, const char *value)
{
    if (name_len == 4 && memcmp(name, "data", 4) == 0) {
        if (s->has_body) {
            text_put_string(&s->body, "\n");
        }
        text_put_string(&s->body, value);
        s->has_body = true;
    } else if (name_len == 5 && memcmp(name, "event", 5) == 0) {
        take_word(s->type, sizeof(s->type), value);
    } else if (name_len == 2 && memcmp(name, "id", 2) == 0) {
        take_word(s->id, sizeof(s->id), value);
        s->has_id = true;
    }
    /* Other fields, such as "retry", and comments are ignored. */
}

static bool take_line(struct sse *s)
{
    const char *line = text_string(&s->line);
    const char *colon = strchr(line, ':');
    const char *value = "";
    bool continues = true;

    if (s->line.failed) {
        return false;
    }
    if (line[0] == '\0') {
        continues = dispatch(s);
    } else {
        if (colon != NULL) {
            value = colon + 1;
        }
        if (value[0] == ' ') {
            value++;
        }
        take_field(s, line, strcspn(line, ":"), value);
        continues = !s->body.failed;
    }
    text_clear(&s->line);
    return continues;
}

bool sse_feed(struct sse *s, const char *bytes, size_t n)
{
    while (n > 0) {
        size_t len = 0;

        if (s->after_cr) {
            s->after_cr = false;
            if (bytes[0] == '\n') {
                bytes++;
                n--;
            }
            continue;
        }
        while (len < n && bytes[len] != '\n' && bytes[len] != '\r') {
            len++;
        }
        text_put(&s->line, bytes, len);
        if (len == n) {
            return !s->line.failed;
        }
        s->after_cr = bytes[len] == '\r';
        if (!take_line(s)) {
            return false;
        }
        bytes += len + 1;
        n -= len + 1;
    }
    return true;
}
