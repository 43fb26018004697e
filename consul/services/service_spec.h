/*
 * service_spec.h - the definition of a service, as clients register it.
 *
 * Threads: pure functions. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_SERVICE_SPEC_H
#define CALLSIGN_CONSUL_SERVICE_SPEC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "consul/task/fields.h"

enum {
    SERVICE_NAME_MAX = 255, /* bytes of a name or an ID; a key has both, and the node's name */
    SERVICE_TAGS_MAX = 256,
};

struct service_entry {
    const char *name;
    const char *value;
    uint64_t port; /* only of an address */
};

struct service_spec {
    const char *id;
    const char *name;
    const char *address;
    uint64_t port;
    const char **tags;
    size_t tags_count;
    struct service_entry *meta;
    size_t meta_count;
    struct service_entry *addresses;
    size_t addresses_count;
    uint64_t passing_weight;
    uint64_t warning_weight;
    bool tag_override; /* only reported: no other gateway can change the tags */
};

/* Fails with 400 if a registration asks for anything unsupported, or has no usable address. */
bool service_spec_allow(struct fields f);

/* Reads a registration without its checks. Fails with 400 or 413. */
bool service_spec_parse(struct fields f, struct service_spec *ret_service);

/* Fails with 400, and names `what`, if the text cannot be the name or ID of a service. */
void service_spec_check_name(struct task *t, const char *what, const char *text);

/* Reads a boolean parameter; without a value, it is true. Fails with 400. */
bool service_spec_switch(struct task *t, const char *name);

/* Gives the failure of the task another status, and appends `more` to its message. */
void service_spec_explain(struct task *t, unsigned status, const char *more);

/* A member that Consul accepts under two names. */
struct fields service_spec_field(struct fields object, const char *name, const char *alias);

/* Appends `before`, then the tags as an array. */
void service_spec_put_tags(struct task *t, const char *before, const struct service_spec *s);

/* Appends all members except the name, each after a comma, and with `prefix` before its name.
 * As in Consul, an IP address also appears among the tagged addresses. */
void service_spec_put_members(struct task *t, const char *prefix, const struct service_spec *s);

/* Appends the object that service_spec_parse() reads. */
void service_spec_put_definition(struct task *t, const struct service_spec *s);

/* Appends the object of agent/services and health/service. */
void service_spec_put(struct task *t, const struct service_spec *s);

#endif
