/* Parses the request that creates a session, and the ID and TTL of a session. It does no I/O. */
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "base/hex.h"
#include "consul/sessions/session.h"
#include "consul/task/duration.h"
#include "consul/task/fields.h"
#include "consul/task/task.h"

enum { DELAY_DEFAULT_S = 15, DELAY_MAX_S = 60, TTL_MAX_S = 86400 };

static void copy_field(struct fields f, char *to, size_t size)
{
    const char *text = fields_string(f);

    if (!text_is_line(text) || !text_copy(to, size, text, strlen(text))) {
        (void)task_fail(f.task, 400, "%s has up to %zu bytes, and no control characters", f.name,
                        size - 1);
    }
}

static size_t count_checks(struct fields list)
{
    struct fields *checks;
    const size_t count = fields_elements(list, &checks);

    for (size_t i = 0; i < count; i++) {
        const char *name = fields_string(checks[i]);

        if (strcmp(name, "serfHealth") != 0) {
            (void)task_fail(
                list.task, 500,
                "callsign does not support the check '%s' for a session, only serfHealth", name);
        }
    }
    return count;
}

static void read_checks(struct fields body, struct session *s)
{
    const struct fields checks = fields_get(body, "Checks");
    const struct fields node_checks = fields_get(body, "NodeChecks");
    size_t count = count_checks(checks);

    count += count_checks(node_checks);
    s->unchecked = count == 0 && (checks.present || node_checks.present);
    if (!fields_is_empty(fields_get(body, "ServiceChecks"))) {
        (void)task_fail(body.task, 500, "callsign does not support ServiceChecks for a session");
    }
}

static void check_ttl(struct task *t, const char *ttl)
{
    uint64_t ns = 0;

    if (ttl[0] != '\0' && !duration_parse(ttl, &ns)) {
        (void)task_fail(t, 500, "Session TTL '%s' invalid", ttl);
    } else if (ns != 0 && (ns < DURATION_S || ns > TTL_MAX_S * DURATION_S)) {
        (void)task_fail(t, 500, "Invalid Session TTL '%" PRIu64 "', must be between [1s=24h0m0s]",
                        ns);
    }
}

bool session_parse(struct task *t, struct session *ret_session)
{
    const struct fields body = fields_parse(t, t->body, t->body_size);
    const char *behavior = fields_string(fields_get(body, "Behavior"));
    struct session s = {.ephemeral = strcmp(behavior, "delete") == 0};

    if (!s.ephemeral && behavior[0] != '\0' && strcmp(behavior, "release") != 0) {
        return task_fail(t, 500, "Invalid Behavior setting '%s'", behavior);
    }
    copy_field(fields_get(body, "Name"), s.name, sizeof(s.name));
    copy_field(fields_get(body, "Node"), s.node, sizeof(s.node));
    copy_field(fields_get(body, "TTL"), s.ttl, sizeof(s.ttl));
    check_ttl(t, s.ttl);
    s.delay_ns = fields_duration_ns(fields_get(body, "LockDelay"), DELAY_DEFAULT_S * DURATION_S);
    s.delay_ns = MIN(s.delay_ns, DELAY_MAX_S * DURATION_S);
    read_checks(body, &s);
    if (!fields_allow(body, "Name Node TTL LockDelay Behavior Checks NodeChecks")) {
        return false;
    }
    *ret_session = s;
    return true;
}

struct session_nodes session_nodes(const char *id)
{
    static const char form[] = "........-....-....-....-............";
    const struct session_nodes none = {0, 0};
    uint64_t halves[2] = {0, 0};
    size_t digits = 0;

    for (size_t i = 0; i < sizeof(form); i++) {
        const int digit = hex_digit(id[i]);

        if (form[i] == '.' && digit >= 0) {
            uint64_t *half = &halves[digits++ / HEX_U64_DIGITS];

            *half = *half << 4 | (uint64_t)digit;
        } else if (form[i] == '.' || id[i] != form[i]) {
            return none;
        }
    }
    return (struct session_nodes){halves[0], halves[1] != 0 ? halves[1] : halves[0]};
}

uint64_t session_ttl_ms(const struct session *s)
{
    uint64_t ns = 0;

    (void)duration_parse(s->ttl, &ns);
    return howmany(ns, DURATION_MS);
}
