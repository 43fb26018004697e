#include "consul/services/checkup.h"

#include <curl/curl.h>
#include <string.h>

#include "consul/services/service_spec.h"
#include "consul/task/duration.h"
#include "consul/task/task.h"

/* As in Consul. */
enum { INTERVAL_MIN_MS = 1000, TIMEOUT_DEFAULT_MS = 10000, DEREGISTER_MIN_MS = 60000 };

#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

/* As in Consul, the options of HTTP have no effect on other kinds. */
static const char known_fields[] =
    "ID CheckID Name Notes Status ServiceID service_id TTL TCP HTTP Interval Timeout "
    "DeregisterCriticalServiceAfter deregister_critical_service_after "
    "Method Body Header TLSSkipVerify tls_skip_verify DisableRedirects disable_redirects "
    "SuccessBeforePassing=1 FailuresBeforeWarning=1 FailuresBeforeCritical=1 "
    "OutputMaxSize=4096 Namespace=default Partition=default";

static const char *const status_names[] = {
    [CHECKUP_CRITICAL] = "critical",
    [CHECKUP_WARNING] = "warning",
    [CHECKUP_PASSING] = "passing",
};

static const char *const kind_names[] = {
    [CHECKUP_TTL] = "ttl",
    [CHECKUP_HTTP] = "http",
    [CHECKUP_TCP] = "tcp",
    [CHECKUP_MAINTENANCE] = "maintenance",
};

enum checkup_status checkup_parse_status(struct task *t, const char *name)
{
    for (enum checkup_status status = CHECKUP_CRITICAL; status <= CHECKUP_PASSING; status++) {
        if (strcmp(name, status_names[status]) == 0) {
            return status;
        }
    }
    task_fail(t, 400, "Invalid check status: '%s'", name);
    return CHECKUP_CRITICAL;
}

/* Returns 0, or at least min_ms. */
static uint64_t read_duration_ms(struct fields f, uint64_t min_ms)
{
    uint64_t ns = fields_duration_ns(f, 0);

    if (ns > INT64_MAX) {
        task_fail(f.task, 400, "%s must be below 2^63 ns", f.name);
    }
    if (ns != 0 && ns < min_ms * DURATION_MS) {
        return min_ms;
    }
    return ns / DURATION_MS;
}

/* RFC 9110, 5.6.2 */
static bool is_http_token(const char *text)
{
    size_t len = strspn(text, ALPHANUMERIC "!#$%&'*+-.^_`|~");

    return len > 0 && text[len] == '\0';
}

/* Whether the URL is valid, uses HTTP or HTTPS, and has this part. */
static bool url_has(const char *text, CURLUPart part)
{
    bool is_http = strncasecmp(text, "http://", 7) == 0 || strncasecmp(text, "https://", 8) == 0;
    CURLU *url = curl_url();
    CURLUcode code = curl_url_set(url, CURLUPART_URL, text, 0);
    char *value = NULL;

    if (code == CURLUE_OK) {
        code = curl_url_get(url, part, &value, 0);
    }
    curl_free(value);
    curl_url_cleanup(url);
    return is_http && code == CURLUE_OK;
}

static void read_header(struct checkup *c, struct fields header)
{
    struct task *t = header.task;
    struct fields *values;
    size_t count = fields_elements(header, &values);

    if (c->headers_count + count > CHECKUP_HEADERS_MAX) {
        task_fail(t, 413, "Header can have at most %d values", CHECKUP_HEADERS_MAX);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const char *value = fields_string(values[i]);

        if (!is_http_token(header.name) || !text_is_line(value)) {
            task_fail(t, 400, "Invalid check: Header must have valid names and values");
        }
        c->headers = task_grow(t, c->headers, c->headers_count, sizeof *c->headers);
        c->headers[c->headers_count++] = (struct checkup_header){header.name, value};
    }
}

static void read_http(struct checkup *c, struct fields f)
{
    struct fields *headers;
    size_t count = fields_members(fields_get(f, "Header"), &headers);

    c->kind = CHECKUP_HTTP;
    c->target = fields_string(fields_get(f, "HTTP"));
    c->method = fields_string(fields_get(f, "Method"));
    c->body = fields_string(fields_get(f, "Body"));
    c->skip_verify = fields_bool(service_spec_field(f, "TLSSkipVerify", "tls_skip_verify"));
    c->disable_redirects =
        fields_bool(service_spec_field(f, "DisableRedirects", "disable_redirects"));
    for (size_t i = 0; i < count; i++) {
        read_header(c, headers[i]);
    }
    if (c->method[0] == '\0') {
        c->method = "GET";
    }
    if (!is_http_token(c->method)) {
        task_fail(f.task, 400, "Invalid check: Method must be one word");
    }
    if (!url_has(c->target, CURLUPART_HOST)) {
        task_fail(f.task, 400, "Invalid check: HTTP must be a URL with http:// or https://");
    }
}

static void read_tcp(struct checkup *c, struct fields f)
{
    const char *url;

    c->kind = CHECKUP_TCP;
    c->target = fields_string(fields_get(f, "TCP"));
    if (c->target[0] == ':') {
        c->target = task_format(f.task, "localhost%s", c->target);
    }
    url = task_format(f.task, "http://%s", c->target);
    if (strpbrk(c->target, "/?#@") != NULL || !url_has(url, CURLUPART_PORT)) {
        task_fail(f.task, 400, "Invalid check: TCP must be HOST:PORT");
    }
}

static void read_kind(struct checkup *c, struct fields f)
{
    bool has_http = !fields_is_empty(fields_get(f, "HTTP"));
    bool has_tcp = !fields_is_empty(fields_get(f, "TCP"));
    uint64_t ttl_ms = read_duration_ms(fields_get(f, "TTL"), 1);

    c->period_ms = read_duration_ms(fields_get(f, "Interval"), INTERVAL_MIN_MS);
    if (has_http + has_tcp + (ttl_ms != 0) > 1) {
        task_fail(f.task, 400, "Invalid check: it must have only one of TTL, HTTP and TCP");
    } else if (has_http) {
        read_http(c, f);
    } else if (has_tcp) {
        read_tcp(c, f);
    } else {
        if (c->period_ms != 0) {
            task_fail(f.task, 400, "Invalid check: Interval needs HTTP or TCP");
        }
        c->kind = CHECKUP_TTL;
        c->period_ms = ttl_ms;
    }
    if (c->period_ms == 0) {
        task_fail(f.task, 400, "Invalid check: it needs a TTL, or HTTP or TCP with an Interval");
    }
}

bool checkup_parse(struct fields f, struct checkup *ret_check)
{
    struct checkup c = {.target = "", .method = "", .body = ""};
    const char *status = fields_string(fields_get(f, "Status"));
    struct fields deregister = service_spec_field(f, "DeregisterCriticalServiceAfter",
                                                  "deregister_critical_service_after");

    fields_allow(f, known_fields);
    read_kind(&c, f);
    c.id = fields_string(fields_get(f, "ID"));
    if (c.id[0] == '\0') {
        c.id = fields_string(fields_get(f, "CheckID"));
    }
    c.name = fields_string(fields_get(f, "Name"));
    c.notes = fields_string(fields_get(f, "Notes"));
    c.service_id = fields_string(service_spec_field(f, "ServiceID", "service_id"));
    c.deregister_ms = read_duration_ms(deregister, DEREGISTER_MIN_MS);
    c.timeout_ms = read_duration_ms(fields_get(f, "Timeout"), 1);
    if (c.timeout_ms == 0) {
        c.timeout_ms = TIMEOUT_DEFAULT_MS;
    }
    if (status[0] != '\0') {
        c.state.status = checkup_parse_status(f.task, status);
    }
    if (f.task->failed) {
        return false;
    }
    *ret_check = c;
    return true;
}

struct checkup checkup_for_maintenance(struct task *t, const char *service_id, const char *reason)
{
    struct checkup c = {
        .id = "_node_maintenance",
        .name = "Node Maintenance Mode",
        .notes = reason,
        .service_id = service_id,
        .kind = CHECKUP_MAINTENANCE,
        .period_ms = INTERVAL_MIN_MS, /* a saved definition needs one */
        .state.status = CHECKUP_CRITICAL,
    };

    if (service_id[0] != '\0') {
        c.id = task_format(t, "_service_maintenance:%s", service_id);
        c.name = "Service Maintenance Mode";
    }
    if (reason == NULL || reason[0] == '\0') {
        c.notes = "Maintenance mode is enabled";
    }
    return c;
}

bool checkup_update(struct checkup *c, enum checkup_status status, const char *output,
                    uint64_t now_ms)
{
    size_t len = strnlen(output, CHECKUP_OUTPUT_SIZE - 1);

    /* Do not cut inside a character. */
    while (len > 0 && ((unsigned char)output[len] & 0xc0) == 0x80) {
        len--;
    }
    (void)text_copy(c->state.output, CHECKUP_OUTPUT_SIZE, output, len);
    c->state.due_ms = now_ms + c->period_ms;
    if (status == c->state.status) {
        return false;
    }
    c->state.status = status;
    c->state.since_ms = now_ms;
    return true;
}

static void put_duration(struct task *t, const char *name, uint64_t ms)
{
    task_put_string(t, ",", name);
    task_put_number(t, ":\"", ms);
    text_put_string(&t->out, "ms\"");
}

static void put_http(struct task *t, const struct checkup *c)
{
    task_put_string(t, ",\"HTTP\":", c->target);
    task_put_string(t, ",\"Method\":", c->method);
    task_put_string(t, ",\"Body\":", c->body);
    if (c->skip_verify) {
        text_put_string(&t->out, ",\"TLSSkipVerify\":true");
    }
    if (c->disable_redirects) {
        text_put_string(&t->out, ",\"DisableRedirects\":true");
    }
    text_put_string(&t->out, ",\"Header\":{");
    for (size_t i = 0; i < c->headers_count;) {
        const char *name = c->headers[i].name;

        task_put_comma(t);
        text_put_json(&t->out, name);
        text_put_string(&t->out, ":[");
        for (; i < c->headers_count && strcmp(c->headers[i].name, name) == 0; i++) {
            task_put_comma(t);
            text_put_json(&t->out, c->headers[i].value);
        }
        text_put_string(&t->out, "]");
    }
    text_put_string(&t->out, "}");
}

void checkup_put_definition(struct task *t, const struct checkup *c)
{
    task_put_string(t, "{\"ID\":", c->id);
    task_put_string(t, ",\"Name\":", c->name);
    task_put_string(t, ",\"Notes\":", c->notes);
    task_put_string(t, ",\"ServiceID\":", c->service_id);
    task_put_string(t, ",\"Status\":", status_names[c->state.status]);
    put_duration(t, "Timeout", c->timeout_ms);
    put_duration(t, "DeregisterCriticalServiceAfter", c->deregister_ms);
    switch (c->kind) {
    case CHECKUP_TTL:
    case CHECKUP_MAINTENANCE:
        put_duration(t, "TTL", c->period_ms);
        break;
    case CHECKUP_HTTP:
        put_duration(t, "Interval", c->period_ms);
        put_http(t, c);
        break;
    case CHECKUP_TCP:
        put_duration(t, "Interval", c->period_ms);
        task_put_string(t, ",\"TCP\":", c->target);
        break;
    }
    text_put_string(&t->out, "}");
}

struct checkup_summary checkup_summarize(const struct checkup *c)
{
    return (struct checkup_summary){
        .id = c->id,
        .name = c->name,
        .notes = c->notes,
        .type = kind_names[c->kind],
        .status = status_names[c->state.status],
        .output = c->state.output,
    };
}

void checkup_put(struct task *t, const struct checkup_summary *c, const char *node,
                 const struct service_spec *service)
{
    static const struct service_spec no_service = {.id = "", .name = ""};

    if (service == NULL) {
        service = &no_service;
    }
    task_put_string(t, "{\"Node\":", node);
    task_put_string(t, ",\"CheckID\":", c->id);
    task_put_string(t, ",\"Name\":", c->name);
    task_put_string(t, ",\"Status\":", c->status);
    task_put_string(t, ",\"Notes\":", c->notes);
    task_put_string(t, ",\"Output\":", c->output);
    task_put_string(t, ",\"Type\":", c->type);
    task_put_string(t, ",\"ServiceID\":", service->id);
    task_put_string(t, ",\"ServiceName\":", service->name);
    service_spec_put_tags(t, ",\"ServiceTags\":", service);
    text_put_string(&t->out, "}");
}
