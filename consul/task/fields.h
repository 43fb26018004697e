/*
 * fields.h - JSON as Consul reads it: names ignore case, and null means absent.
 *
 * Each function accepts an absent field, and then returns its default. If a field has the wrong
 * type, the task fails with 400, and the result is the default as well.
 *
 * Threads: that of the task. Memory: that of the task. Fields point into the text.
 */
#ifndef CALLSIGN_CONSUL_FIELDS_H
#define CALLSIGN_CONSUL_FIELDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct json_doc;
struct task;

/* A value in a document. It is passed by value. */
struct fields {
    struct task *task;
    const struct json_doc *doc;
    const char *name; /* of the member; for an element, that of its array */
    unsigned node;
    bool present; /* it exists, and is not null */
};

/* Returns the outermost value, which is absent if the text is empty or invalid (400). */
struct fields fields_parse(struct task *t, const char *text, size_t size);

struct fields fields_get(struct fields object, const char *name);

/* The elements of an array, and the members of an object, in order. Both return the count. */
size_t fields_elements(struct fields array, struct fields **ret_elements);
size_t fields_members(struct fields object, struct fields **ret_members);

/* The defaults are "", 0 and false. */
const char *fields_string(struct fields f);
uint64_t fields_number(struct fields f);
bool fields_bool(struct fields f);

/* Decodes base64. */
const char *fields_bytes(struct fields f, size_t *ret_size);

/* Reads a string of duration.h, or a number: seconds below 1000, else nanoseconds. "" is absent. */
uint64_t fields_duration_ns(struct fields f, uint64_t default_ns);

/* Whether it is absent, false, 0, "" or "0s", or contains only such values. Clients send these for
 * the features that they do not use. */
bool fields_is_empty(struct fields f);

/* Fails with 400 and the name of the first member that is neither empty nor one of `known`, whose
 * names are separated by spaces. NAME=VALUE allows only this string or number. Returns false if the
 * task has failed, also earlier. */
bool fields_allow(struct fields object, const char *known);

/* Whether `name` is one of `names`, which are separated by spaces. Ignores case. */
bool fields_is_listed(const char *names, const char *name);

#endif
