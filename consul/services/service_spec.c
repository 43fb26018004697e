#include "consul/services/service_spec.h"

#include <arpa/inet.h>
#include <string.h>

#include "consul/store/store.h"
#include "consul/task/task.h"

struct fields service_spec_field(struct fields object, const char *name, const char *alias)
{
    struct fields f = fields_get(object, name);

    return f.present ? f : fields_get(object, alias);
}

void service_spec_explain(struct task *t, unsigned status, const char *more)
{
    const char *message = task_copy(t, text_string(&t->out), t->out.len);

    t->failed = false;
    task_fail(t, status, "%s%s", message, more);
}

static uint64_t read_u16(struct fields f)
{
    uint64_t number = fields_number(f);

    if (number > UINT16_MAX) {
        task_fail(f.task, 400, "%s must be at most %d", f.name, UINT16_MAX);
    }
    return number;
}

void service_spec_check_name(struct task *t, const char *what, const char *text)
{
    if (strlen(text) > SERVICE_NAME_MAX || !text_is_line(text)) {
        task_fail(t, 400, "%s must have at most %d bytes, and no control characters", what,
                  SERVICE_NAME_MAX);
    }
}

bool service_spec_switch(struct task *t, const char *name)
{
    const char *value = task_parameter(t, name);

    if (value == NULL) {
        return false;
    }
    if (value[0] == '\0' || fields_is_listed("1 t true", value)) {
        return true;
    }
    if (!fields_is_listed("0 f false", value)) {
        task_fail(t, 400, "Invalid value for ?%s", name);
    }
    return false;
}

static void read_tags(struct service_spec *s, struct fields f)
{
    struct fields *tags;

    s->tags_count = fields_elements(f, &tags);
    s->tags = task_alloc(f.task, s->tags_count * sizeof *s->tags);
    for (size_t i = 0; i < s->tags_count; i++) {
        s->tags[i] = fields_string(tags[i]);
    }
}

static void read_meta(struct service_spec *s, struct fields f)
{
    struct fields *members;

    s->meta_count = fields_members(f, &members);
    s->meta = task_alloc(f.task, s->meta_count * sizeof *s->meta);
    for (size_t i = 0; i < s->meta_count; i++) {
        s->meta[i].name = members[i].name;
        s->meta[i].value = fields_string(members[i]);
    }
}

static void read_addresses(struct service_spec *s, struct fields f)
{
    struct fields *members;

    s->addresses_count = fields_members(f, &members);
    s->addresses = task_alloc(f.task, s->addresses_count * sizeof *s->addresses);
    for (size_t i = 0; i < s->addresses_count; i++) {
        fields_allow(members[i], "Address Port");
        s->addresses[i].name = members[i].name;
        s->addresses[i].value = fields_string(fields_get(members[i], "Address"));
        s->addresses[i].port = read_u16(fields_get(members[i], "Port"));
    }
}

static void read_weights(struct service_spec *s, struct fields f)
{
    if (fields_is_empty(f)) {
        s->passing_weight = 1;
        s->warning_weight = 1;
        return;
    }
    fields_allow(f, "Passing Warning");
    s->passing_weight = read_u16(fields_get(f, "Passing"));
    s->warning_weight = read_u16(fields_get(f, "Warning"));
    if (s->passing_weight == 0) {
        task_fail(f.task, 400, "Invalid Weights: Passing must be greater than 0");
    }
}

bool service_spec_allow(struct fields f)
{
    struct fields connect = fields_get(f, "Connect");

    /* Even an empty object asks for a sidecar. */
    if (fields_get(connect, "SidecarService").present ||
        fields_get(connect, "sidecar_service").present) {
        return task_fail(f.task, 400, "callsign does not support Connect");
    }
    /* With this address, clients on other hosts would connect to themselves. */
    if (fields_is_listed("0.0.0.0 :: [::]", fields_string(fields_get(f, "Address")))) {
        return task_fail(f.task, 400, "Invalid service address: omit Address to use the node's");
    }
    return fields_allow(f, "ID Name Address Port Tags Meta Weights Check Checks TaggedAddresses "
                           "tagged_addresses EnableTagOverride enable_tag_override "
                           "Namespace=default Partition=default");
}

bool service_spec_parse(struct fields f, struct service_spec *ret_service)
{
    struct task *t = f.task;
    struct service_spec s = {0};

    s.name = fields_string(fields_get(f, "Name"));
    s.id = fields_string(fields_get(f, "ID"));
    if (s.id[0] == '\0') {
        s.id = s.name;
    }
    service_spec_check_name(t, "Name", s.name);
    service_spec_check_name(t, "ID", s.id);
    s.address = fields_string(fields_get(f, "Address"));
    s.port = read_u16(fields_get(f, "Port"));
    s.tag_override = fields_bool(service_spec_field(f, "EnableTagOverride", "enable_tag_override"));
    read_tags(&s, fields_get(f, "Tags"));
    read_meta(&s, fields_get(f, "Meta"));
    read_addresses(&s, service_spec_field(f, "TaggedAddresses", "tagged_addresses"));
    read_weights(&s, fields_get(f, "Weights"));
    if (t->failed) {
        return false;
    }
    if (s.name[0] == '\0') {
        return task_fail(t, 400, "Missing service name");
    }
    if (strchr(s.name, '/') != NULL) {
        return task_fail(t, 400, "callsign does not support \"/\" in the Name of a service");
    }
    if (s.tags_count > SERVICE_TAGS_MAX) {
        return task_fail(t, 413, "A service can have at most %d Tags", SERVICE_TAGS_MAX);
    }
    *ret_service = s;
    return true;
}

void service_spec_put_tags(struct task *t, const char *before, const struct service_spec *s)
{
    text_put_string(&t->out, before);
    text_put_string(&t->out, "[");
    for (size_t i = 0; i < s->tags_count; i++) {
        task_put_comma(t);
        text_put_json(&t->out, s->tags[i]);
    }
    text_put_string(&t->out, "]");
}

static void put_given_members(struct task *t, const char *prefix, const struct service_spec *s)
{
    const struct task_block *mark = t->blocks;

    task_put_string(t, task_format(t, ",\"%sID\":", prefix), s->id);
    task_put_string(t, task_format(t, ",\"%sAddress\":", prefix), s->address);
    task_put_number(t, task_format(t, ",\"%sPort\":", prefix), s->port);
    service_spec_put_tags(t, task_format(t, ",\"%sTags\":", prefix), s);
    text_put_string(&t->out, task_format(t, ",\"%sMeta\":{", prefix));
    for (size_t i = 0; i < s->meta_count; i++) {
        task_put_comma(t);
        text_put_json(&t->out, s->meta[i].name);
        task_put_string(t, ":", s->meta[i].value);
    }
    text_put_string(&t->out, task_format(t, "},\"%sTaggedAddresses\":{", prefix));
    for (size_t i = 0; i < s->addresses_count; i++) {
        task_put_comma(t);
        text_put_json(&t->out, s->addresses[i].name);
        task_put_string(t, ":{\"Address\":", s->addresses[i].value);
        task_put_number(t, ",\"Port\":", s->addresses[i].port);
        text_put_string(&t->out, "}");
    }
    task_put_number(t, task_format(t, "},\"%sWeights\":{\"Passing\":", prefix), s->passing_weight);
    task_put_number(t, ",\"Warning\":", s->warning_weight);
    text_put_string(&t->out, task_format(t, "},\"%sEnableTagOverride\":", prefix));
    text_put_string(&t->out, s->tag_override ? "true" : "false");
    task_rewind(t, mark);
}

/* Adds the address and port of the service under this name, unless the client has used it. */
static void add_default_address(struct task *t, struct service_spec *s, const char *name)
{
    struct service_entry *longer = task_alloc(t, (s->addresses_count + 1) * sizeof *longer);

    for (size_t i = 0; i < s->addresses_count; i++) {
        if (strcmp(s->addresses[i].name, name) == 0) {
            return;
        }
        longer[i] = s->addresses[i];
    }
    longer[s->addresses_count++] = (struct service_entry){name, s->address, s->port};
    s->addresses = longer;
}

void service_spec_put_members(struct task *t, const char *prefix, const struct service_spec *s)
{
    struct service_spec shown = *s;
    struct in6_addr ip;
    bool is_ipv4 = inet_pton(AF_INET, s->address, &ip) == 1;
    bool is_ipv6 = inet_pton(AF_INET6, s->address, &ip) == 1;

    if (is_ipv6 && !IN6_IS_ADDR_V4MAPPED(&ip)) {
        add_default_address(t, &shown, "lan_ipv6");
        add_default_address(t, &shown, "wan_ipv6");
    } else if (is_ipv4 || is_ipv6) {
        add_default_address(t, &shown, "lan_ipv4");
        add_default_address(t, &shown, "wan_ipv4");
    }
    put_given_members(t, prefix, &shown);
}

void service_spec_put_definition(struct task *t, const struct service_spec *s)
{
    task_put_string(t, "{\"Name\":", s->name);
    put_given_members(t, "", s);
    text_put_string(&t->out, "}");
}

void service_spec_put(struct task *t, const struct service_spec *s)
{
    task_put_string(t, "{\"Service\":", s->name);
    service_spec_put_members(t, "", s);
    task_put_string(t, ",\"Datacenter\":", t->store->datacenter);
    text_put_string(&t->out, "}");
}
