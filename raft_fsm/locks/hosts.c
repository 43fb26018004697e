#include "raft_fsm/locks/hosts.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/siphash.h"

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign hosts.";

void hosts_fini(struct hosts *t)
{
    free(t->at);
    *t = (struct hosts){.count = 0};
}

static bool is_host_name(struct singleton_text name)
{
    return name.len > 0 && command_text_displayable(name, SINGLETON_HOST_MAX);
}

/* The position of the first host that does not precede the name. */
static unsigned search_hosts(const struct hosts *t, struct singleton_text name)
{
    unsigned low = 0, high = t->count;

    while (low < high) {
        const unsigned middle = (low + high) / 2;

        if (singleton_text_compare(hosts_name_of(&t->at[middle]), name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static uint64_t mix_host(const struct known_host *h)
{
    const uint64_t words[] = {h->seen_ms, h->used_ms};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], h->name, h->name_len);
}

static void remove_oldest_host(struct hosts *t)
{
    unsigned oldest = 0;

    for (unsigned i = 1; i < t->count; i++) {
        if (t->at[i].used_ms < t->at[oldest].used_ms) {
            oldest = i;
        }
    }
    t->digest -= mix_host(&t->at[oldest]);
    t->count--;
    memmove(t->at + oldest, t->at + oldest + 1, (t->count - oldest) * sizeof t->at[0]);
}

/* Returns the new host, whose times are 0. */
static struct known_host *add_host(struct hosts *t, struct singleton_text name)
{
    struct known_host made = {.name_len = (uint8_t)name.len};
    unsigned at;

    memcpy(made.name, name.at, name.len);
    if (t->count == HOSTS_MAX) {
        remove_oldest_host(t);
    }
    at = search_hosts(t, name);
    t->at = mem_resize(t->at, t->count + 1, sizeof made);
    memmove(t->at + at + 1, t->at + at, (t->count - at) * sizeof made);
    t->count++;
    t->at[at] = made;
    t->digest += mix_host(&made);
    return &t->at[at];
}

bool hosts_see(struct hosts *t, struct singleton_text name, uint64_t seen_ms, uint64_t used_ms)
{
    const unsigned at = search_hosts(t, name);
    struct known_host *h;

    if (at < t->count && singleton_text_equals(hosts_name_of(&t->at[at]), name)) {
        h = &t->at[at];
    } else if (is_host_name(name)) {
        h = add_host(t, name);
    } else {
        return false;
    }
    if (h->seen_ms == seen_ms && h->used_ms == used_ms) {
        return false;
    }
    t->digest -= mix_host(h);
    h->seen_ms = seen_ms;
    h->used_ms = used_ms;
    t->digest += mix_host(h);
    return true;
}

void hosts_write(const struct known_host *h, struct buf *out)
{
    struct singleton_text name = hosts_name_of(h);

    command_code_text(codec_writer(out), &name);
    buf_put_u64(out, h->seen_ms);
    buf_put_u64(out, h->used_ms);
}

enum err hosts_read(struct hosts *t, struct cursor *in, uint64_t log_time_ms)
{
    struct singleton_text name = {.len = 0};
    uint64_t seen_ms, used_ms;

    command_code_text(codec_reader(in), &name);
    seen_ms = cursor_u64(in);
    used_ms = cursor_u64(in);
    if (in->bad || !is_host_name(name) || seen_ms == 0 || used_ms > log_time_ms) {
        return ERR_MALFORMED;
    }
    if (t->count == HOSTS_MAX || search_hosts(t, name) != t->count) {
        return ERR_MALFORMED;
    }
    (void)hosts_see(t, name, seen_ms, used_ms);
    return ERR_OK;
}

void hosts_verify(const struct hosts *t, struct findings *f)
{
    uint64_t digest = 0;

    for (unsigned i = 0; i < t->count; i++) {
        findings_expect(f, search_hosts(t, hosts_name_of(&t->at[i])) == i,
                        "hosts: they are sorted, and their names differ");
        digest += mix_host(&t->at[i]);
    }
    findings_expect(f, digest == t->digest, "hosts: the digest is the sum of their hashes");
}
