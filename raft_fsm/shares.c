/*
 * A binary heap of rows and a hash table that finds the row of a user. The rows are one array, so
 * that a view can copy them.
 */
#include "raft_fsm/shares.h"

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/table/siphash.h"

enum { BUCKETS_MIN = 64 };

/* This hash key is public and part of the format. */
static const uint8_t names_key[16] = "callsign client";

struct share_place {
    struct share_place *next; /* next place in the same bucket */
    size_t at;                /* index into shares.rows */
};

void shares_init(struct shares *s, const uint8_t hash_key[16])
{
    *s = (struct shares){.count = 0};
    memcpy(s->hash_key, hash_key, sizeof s->hash_key);
}

void shares_fini(struct shares *s)
{
    for (size_t i = 0; i < s->count; i++) {
        free(s->places[i]);
    }
    free(s->buckets);
    free(s->rows);
    free(s->places);
    *s = (struct shares){.count = 0};
}

/* --- The heap ------------------------------------------------------------------ */

static bool is_larger(const struct share *a, const struct share *b)
{
    if (a->count != b->count) {
        return a->count > b->count;
    }
    return a->oldest < b->oldest;
}

static void set_row(struct shares *s, size_t at, const struct share *row, struct share_place *place)
{
    s->rows[at] = *row;
    s->places[at] = place;
    place->at = at;
}

/* Moves rows until the new row fits between them, beginning with the free place `at`. */
static void settle(struct shares *s, size_t at, struct share row, struct share_place *place)
{
    for (; at > 0 && is_larger(&row, &s->rows[(at - 1) / 2]); at = (at - 1) / 2) {
        set_row(s, at, &s->rows[(at - 1) / 2], s->places[(at - 1) / 2]);
    }
    for (size_t child = 2 * at + 1; child < s->count; child = 2 * at + 1) {
        if (child + 1 < s->count && is_larger(&s->rows[child + 1], &s->rows[child])) {
            child++;
        }
        if (!is_larger(&s->rows[child], &row)) {
            break;
        }
        set_row(s, at, &s->rows[child], s->places[child]);
        at = child;
    }
    set_row(s, at, &row, place);
}

/* --- Users ------------------------------------------------------------------------ */

static struct share_place **bucket_of(const struct shares *s, uint64_t user)
{
    const size_t at = siphash_1_3(s->hash_key, &user, 1, "", 0) & (s->buckets_capacity - 1);

    if (at < s->buckets_count) {
        return &s->buckets[at];
    }
    return &s->buckets[at - s->buckets_capacity / 2];
}

/* Linear hashing (Litwin, 1980): each new bucket splits only one existing bucket, so no change
 * takes long, however many users there are. */
static void add_bucket(struct shares *s)
{
    struct share_place **at;

    if (s->buckets_count == s->buckets_capacity) {
        s->buckets_capacity *= 2;
        s->buckets = mem_resize(s->buckets, s->buckets_capacity, sizeof s->buckets[0]);
    }
    at = &s->buckets[s->buckets_count - s->buckets_capacity / 2];
    s->buckets[s->buckets_count++] = NULL;
    while (*at != NULL) {
        struct share_place *place = *at;
        struct share_place **to = &s->buckets[s->buckets_count - 1];

        if (bucket_of(s, s->rows[place->at].user) == to) {
            *at = place->next;
            place->next = *to;
            *to = place;
        } else {
            at = &place->next;
        }
    }
}

/* The pointer to the place of the user, or the NULL pointer at the end of its bucket. */
static struct share_place **find(const struct shares *s, uint64_t user)
{
    struct share_place **at = bucket_of(s, user);

    while (*at != NULL && s->rows[(*at)->at].user != user) {
        at = &(*at)->next;
    }
    return at;
}

/* Returns NULL if the user has no share. The largest share is the likeliest, and needs no hash. */
static struct share_place *find_place(const struct shares *s, uint64_t user)
{
    if (s->count == 0) {
        return NULL;
    }
    if (s->rows[0].user == user) {
        return s->places[0];
    }
    return *find(s, user);
}

struct share shares_of(const struct shares *s, uint64_t user)
{
    const struct share_place *place = find_place(s, user);

    if (place == NULL) {
        return (struct share){.user = user};
    }
    return s->rows[place->at];
}

static void add_share(struct shares *s, const struct share *share, struct share_place **at)
{
    if (s->count == s->capacity) {
        s->capacity = 2 * s->capacity + 16;
        s->rows = mem_resize(s->rows, s->capacity, sizeof s->rows[0]);
        s->places = mem_resize(s->places, s->capacity, sizeof s->places[0]);
    }
    *at = mem_zalloc(1, sizeof **at);
    s->count++;
    settle(s, s->count - 1, *share, *at);
}

static void drop_share(struct shares *s, struct share_place **at)
{
    struct share_place *gone = *at;

    *at = gone->next;
    s->count--;
    if (gone->at != s->count) {
        settle(s, gone->at, s->rows[s->count], s->places[s->count]);
    }
    free(gone);
}

void shares_set(struct shares *s, const struct share *share)
{
    struct share_place *place = find_place(s, share->user);

    if (s->buckets == NULL) {
        s->buckets = mem_zalloc(BUCKETS_MIN, sizeof(s->buckets[0]));
        s->buckets_count = s->buckets_capacity = BUCKETS_MIN;
    } else if (s->count >= s->buckets_count) {
        add_bucket(s);
    }
    if (place == NULL) {
        CHECK(share->count > 0);
        add_share(s, share, find(s, share->user));
    } else if (share->count == 0) {
        drop_share(s, find(s, share->user));
    } else {
        settle(s, place->at, *share, place);
    }
}

void shares_add(struct shares *s, uint64_t user, uint64_t amount)
{
    struct share share = shares_of(s, user);

    if (amount != 0) {
        share.count += amount;
        shares_set(s, &share);
    }
}

uint64_t shares_user_of(const char *name, size_t len)
{
    if (len == 0) {
        return 0;
    }
    return siphash_1_3(names_key, NULL, 0, name, len) | 1;
}

/* The next row is always a child of a listed one. */
unsigned shares_list_largest(const struct shares *s, unsigned max, struct share *ret_shares)
{
    size_t *candidates = mem_zalloc((size_t)max + 1, sizeof *candidates);
    unsigned candidates_count = 1;
    unsigned count = 0;

    while (count < max && count < s->count) {
        unsigned best = 0;
        size_t at;

        for (unsigned i = 1; i < candidates_count; i++) {
            if (is_larger(&s->rows[candidates[i]], &s->rows[candidates[best]])) {
                best = i;
            }
        }
        at = candidates[best];
        ret_shares[count++] = s->rows[at];
        candidates_count--;
        candidates[best] = candidates[candidates_count];
        for (size_t child = 2 * at + 1; child <= 2 * at + 2 && child < s->count; child++) {
            candidates[candidates_count++] = child;
        }
    }
    free(candidates);
    return count;
}

bool shares_match(const struct shares *s, const struct shares *tally)
{
    for (size_t i = 0; i < s->count; i++) {
        const struct share *row = &s->rows[i];
        const bool is_indexed = s->places[i]->at == i && *find(s, row->user) == s->places[i];
        const bool is_in_order = i == 0 || !is_larger(row, &s->rows[(i - 1) / 2]);

        if (!is_indexed || !is_in_order || row->count != shares_of(tally, row->user).count) {
            return false;
        }
    }
    return s->count == tally->count;
}
