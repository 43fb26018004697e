#include "raft_fsm/locks/drains.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/siphash.h"

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign drains";

static uint8_t copy_drain_text(char *to, size_t size, struct singleton_text text)
{
    CHECK(text.len <= size);
    if (text.len > 0) {
        memcpy(to, text.at, text.len);
    }
    return (uint8_t)text.len;
}

struct host_drain drains_make(const struct drain_key *key, struct singleton_text by)
{
    struct host_drain d = {.revision = 0};

    d.host_len = copy_drain_text(d.host, sizeof d.host, key->host);
    d.reason_len = copy_drain_text(d.reason, sizeof d.reason, key->reason);
    d.by_len = copy_drain_text(d.by, sizeof d.by, by);
    return d;
}

void drains_fini(struct drains *t)
{
    free(t->at);
    *t = (struct drains){.count = 0};
}

static int compare_drain(const struct host_drain *d, const struct drain_key *key,
                         struct singleton_text by)
{
    const struct drain_key own = drain_key_of(d);
    const int order = singleton_text_compare(own.host, key->host);

    if (order != 0) {
        return order;
    }
    if (own.reason.len == 0 && key->reason.len == 0) {
        return singleton_text_compare(drain_by(d), by);
    }
    return singleton_text_compare(own.reason, key->reason);
}

/* The position of the first drain that does not precede the key. */
static unsigned search_drains(const struct drains *t, const struct drain_key *key,
                              struct singleton_text by)
{
    unsigned low = 0, high = t->count;

    while (low < high) {
        const unsigned middle = (low + high) / 2;

        if (compare_drain(&t->at[middle], key, by) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

const struct host_drain *drains_find(const struct drains *t, const struct drain_key *key,
                                     struct singleton_text by)
{
    const unsigned at = search_drains(t, key, by);

    if (at == t->count || compare_drain(&t->at[at], key, by) != 0) {
        return NULL;
    }
    return &t->at[at];
}

static unsigned search_host(const struct drains *t, struct singleton_text host)
{
    return search_drains(t, &(struct drain_key){.host = host}, (struct singleton_text){.len = 0});
}

static bool has_host_at(const struct drains *t, unsigned at, struct singleton_text host)
{
    return at < t->count && singleton_text_equals(drain_key_of(&t->at[at]).host, host);
}

bool drains_have_host(const struct drains *t, struct singleton_text host)
{
    return has_host_at(t, search_host(t, host), host);
}

struct drain_span drains_of_host(const struct drains *t, struct singleton_text host)
{
    const unsigned first = search_host(t, host);
    struct drain_span span = {.count = 0};

    while (has_host_at(t, first + span.count, host)) {
        span.at = &t->at[first];
        span.count++;
    }
    return span;
}

static uint64_t mix_drain(const struct host_drain *d)
{
    const uint64_t by = siphash_1_3(digest_key, NULL, 0, d->by, d->by_len);
    const uint64_t reason = siphash_1_3(digest_key, NULL, 0, d->reason, d->reason_len);
    const uint64_t words[] = {d->revision, d->since_ms, d->until_ms, d->ttl_ms, by, reason};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], d->host, d->host_len);
}

void drains_set(struct drains *t, const struct host_drain *d)
{
    const struct drain_key key = drain_key_of(d);
    const unsigned at = search_drains(t, &key, drain_by(d));

    if (drains_find(t, &key, drain_by(d)) != NULL) {
        t->digest -= mix_drain(&t->at[at]);
    } else {
        CHECK(t->count < DRAINS_MAX);
        t->at = mem_resize(t->at, t->count + 1, sizeof *d);
        memmove(t->at + at + 1, t->at + at, (t->count - at) * sizeof *d);
        t->count++;
    }
    t->at[at] = *d;
    t->digest += mix_drain(d);
}

void drains_remove(struct drains *t, const struct host_drain *d)
{
    const size_t at = (size_t)(d - t->at);

    CHECK(at < t->count);
    t->digest -= mix_drain(d);
    t->count--;
    memmove(t->at + at, t->at + at + 1, (t->count - at) * sizeof *d);
}

static void code_drain_numbers(struct codec x, struct host_drain *d)
{
    d->revision = codec_u64(x, d->revision);
    d->since_ms = codec_u64(x, d->since_ms);
    d->until_ms = codec_u64(x, d->until_ms);
    d->ttl_ms = codec_u64(x, d->ttl_ms);
}

static void code_drain_texts(struct codec x, struct drain_key *key, struct singleton_text *by)
{
    command_code_text(x, &key->host);
    command_code_text(x, &key->reason);
    command_code_text(x, by);
}

void drains_write(const struct host_drain *d, struct buf *out)
{
    struct drain_key key = drain_key_of(d);
    struct singleton_text by = drain_by(d);
    struct host_drain numbers = *d;

    code_drain_texts(codec_writer(out), &key, &by);
    code_drain_numbers(codec_writer(out), &numbers);
}

static bool are_drain_times_valid(const struct host_drain *d)
{
    if (d->ttl_ms < DRAIN_TTL_MIN_MS || d->ttl_ms > DRAIN_TTL_MAX_MS) {
        return false;
    }
    if (d->since_ms == 0 || d->since_ms > DRAIN_TIME_MAX_MS) {
        return false;
    }
    return d->until_ms > d->ttl_ms && d->until_ms - d->ttl_ms <= DRAIN_TIME_MAX_MS;
}

enum err drains_read(struct drains *t, struct cursor *in, uint64_t revision)
{
    struct drain_key key = {.host.len = 0};
    struct singleton_text by = {.len = 0};
    struct host_drain d;

    code_drain_texts(codec_reader(in), &key, &by);
    if (in->bad || !command_drain_key_valid(&key) ||
        !command_text_displayable(by, SINGLETON_BY_MAX)) {
        return ERR_MALFORMED;
    }
    d = drains_make(&key, by);
    code_drain_numbers(codec_reader(in), &d);
    if (in->bad || d.revision == 0 || d.revision > revision || !are_drain_times_valid(&d)) {
        return ERR_MALFORMED;
    }
    if (t->count == DRAINS_MAX || search_drains(t, &key, by) != t->count) {
        return ERR_MALFORMED;
    }
    drains_set(t, &d);
    return ERR_OK;
}

void drains_verify(const struct drains *t, struct findings *f)
{
    uint64_t digest = 0;

    for (unsigned i = 0; i < t->count; i++) {
        const struct drain_key key = drain_key_of(&t->at[i]);

        findings_expect(f, i == 0 || compare_drain(&t->at[i - 1], &key, drain_by(&t->at[i])) < 0,
                        "drains: the array is in order");
        digest += mix_drain(&t->at[i]);
    }
    findings_expect(f, digest == t->digest, "drains: the digest matches the table");
}
