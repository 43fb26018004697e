/*
 * fuzz_json.c - the JSON reader with any bytes. A text that it accepts must also pass json_check,
 * and a string must be the same after it was written and read again.
 */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/utf8.h"
#include "http/json.h"
#include "web/condition.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct values {
    struct json_text name;
    uint64_t node_id;
    uint64_t process_id;
    uint64_t env_id;
    struct json_list ops;
    struct json_list acquire;
    bool if_absent;
    unsigned ops_taken;
};

static const struct json_member members[] = {
    {"name", JSON_TEXT, offsetof(struct values, name)},
    {"node_id", JSON_ID, offsetof(struct values, node_id)},
    {"process_id", JSON_ID, offsetof(struct values, process_id)},
    {"env_id", JSON_ID, offsetof(struct values, env_id)},
    {"ops", JSON_LIST, offsetof(struct values, ops)},
    {"if_absent", JSON_BOOL, offsetof(struct values, if_absent)},
    {"acquire", JSON_LIST, offsetof(struct values, acquire)},
};
static const struct json_schema schema = {members, sizeof(members) / sizeof(members[0])};

static const struct json_member name_alone[] = {{"n", JSON_TEXT, 0}};
static const struct json_schema name_schema = {name_alone, 1};

/* Writes the text as a member, reads it back, compares. */
static void round_trip(const char *text, size_t len)
{
    char back[4096];
    struct json_result result;
    struct json_text read;
    struct buf out;
    size_t back_len;

    buf_init(&out, 8 * sizeof(back));
    buf_put_string(&out, "{\"n\":");
    json_put_text(&out, text, len);
    buf_put_char(&out, '}');
    CHECK(json_read((const char *)out.data, out.len, &name_schema, &read, &result) == ERR_OK);
    CHECK(json_text_copy(&read, back, sizeof(back), &back_len));
    CHECK(back_len == len && memcmp(back, text, len) == 0);
    buf_fini(&out);
}

/* Refuses what has the name "x". */
static enum err take_op(void *data, uint32_t seen, const char **ret_why)
{
    struct values *v = data;
    char name[1];
    size_t len;

    if ((seen & 1) != 0 && json_text_copy(&v->name, name, sizeof(name), &len) && len == 1 &&
        name[0] == 'x') {
        *ret_why = "x";
        return ERR_BAD_NAME;
    }
    v->ops_taken++;
    return ERR_OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *text = (const char *)data;
    struct json_result result, again;
    struct values op = {0};
    struct values item = {0};
    struct values v = {.ops = {&name_schema, &op.name, take_op, &op},
                       .acquire = {&name_schema, &item.name, take_op, &item}};
    enum err err = json_read(text, size, &schema, &v, &result);
    char name[4096];
    size_t len;

    CHECK(err == ERR_OK || (result.why != NULL && result.at <= size));
    CHECK(result.taken == op.ops_taken || result.taken == item.ops_taken); /* of the last list */
    CHECK(err == ERR_OK || err == ERR_BAD_JSON || err == ERR_BAD_ID || result.list != NULL);
    CHECK(result.condition.raw == NULL ||
          (err == ERR_BAD_JSON && condition_is_member(&result.condition) &&
           result.condition.raw + result.condition.raw_len < text + size));
    if (err == ERR_OK) {
        CHECK(json_check(text, size, &again) == ERR_OK);
        if ((result.seen & 1) != 0 && json_text_copy(&v.name, name, sizeof(name), &len)) {
            CHECK(len <= v.name.raw_len && utf8_valid(name, len));
            round_trip(name, len);
        }
    }
    return 0;
}
