#include "usage.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/mem.h"

enum { POST_LIFE_MS = 3 * USAGE_PERIOD_MS };

/* --- Tables --------------------------------------------------------------------- */

/* Totals do not count, because they say nothing about the present. */
static double greatest_part(const struct usage_row *row, const struct usage_row *all)
{
    double greatest = 0;

    for (unsigned i = 0; i <= USAGE_LEASES; i++) {
        /* A few requests or streams are no large part, even if nobody else has any. */
        const double part = (double)row->counts[i] / ((double)all->counts[i] + USAGE_ROWS_MAX);

        greatest = MAX(greatest, part);
    }
    return greatest;
}

static void add_counts(struct usage_row *sum, const struct usage_row *more)
{
    for (unsigned i = 0; i < USAGE_COLUMNS; i++) {
        sum->counts[i] += more->counts[i];
    }
}

void usage_select(const struct usage_row *rows, size_t count, struct usage *ret_usage)
{
    struct {
        double part;
        size_t row;
    } best[USAGE_ROWS_MAX + 1];
    struct usage_row all = {.client = ""};
    unsigned kept = 0;

    for (size_t i = 0; i < count; i++) {
        add_counts(&all, &rows[i]);
    }
    for (size_t i = 0; i < count; i++) {
        const double part = greatest_part(&rows[i], &all);
        unsigned at = kept;

        for (; at > 0 && best[at - 1].part < part; at--) {
            best[at] = best[at - 1];
        }
        best[at].part = part;
        best[at].row = i;
        kept = MIN(kept + 1, (unsigned)USAGE_ROWS_MAX);
    }
    ret_usage->count = kept;
    ret_usage->is_truncated = kept < count;
    for (unsigned i = 0; i < kept; i++) {
        ret_usage->rows[i] = rows[best[i].row];
    }
}

void usage_add(struct usage *sum, const struct usage *more)
{
    const bool was_truncated = sum->is_truncated || more->is_truncated;
    struct usage_row rows[2 * USAGE_ROWS_MAX];
    size_t count = sum->count;

    memcpy(rows, sum->rows, count * sizeof rows[0]);
    for (unsigned i = 0; i < more->count; i++) {
        size_t at = 0;

        while (at < count && strcmp(rows[at].client, more->rows[i].client) != 0) {
            at++;
        }
        if (at < count) {
            add_counts(&rows[at], &more->rows[i]);
        } else {
            rows[count++] = more->rows[i];
        }
    }
    usage_select(rows, count, sum);
    sum->is_truncated |= was_truncated;
}

static void code_row(struct codec x, struct usage_row *row)
{
    const size_t len = codec_u8(x, strlen(row->client));
    const char *client = codec_bytes(x, row->client, len);

    for (unsigned i = 0; i <= USAGE_CONNECTIONS; i++) {
        row->counts[i] = codec_u64(x, row->counts[i]);
    }
    if (x.in == NULL || x.in->bad) {
        return;
    }
    if (len > 0 && command_author_valid(client, len)) {
        memcpy(row->client, client, len);
    } else {
        x.in->bad = true;
    }
}

void usage_code(struct codec x, struct usage *u)
{
    u->is_truncated = codec_bool(x, u->is_truncated);
    u->count = codec_u8(x, u->count);
    if (x.in != NULL && u->count > USAGE_ROWS_MAX) {
        x.in->bad = true;
        return;
    }
    for (unsigned i = 0; i < u->count; i++) {
        code_row(x, &u->rows[i]);
    }
}

/* --- The board ------------------------------------------------------------------ */

struct usage_post {
    enum usage_source source;
    uint64_t id;
    uint64_t posted_ms;
    struct usage usage;
};

struct usage_board {
    pthread_mutex_t mutex;
    struct usage_post *posts; /* owned */
    unsigned count;
};

struct usage_board *usage_board_new(void)
{
    struct usage_board *b = mem_zalloc(1, sizeof *b);

    pthread_mutex_init(&b->mutex, NULL);
    return b;
}

void usage_board_free(struct usage_board *b)
{
    pthread_mutex_destroy(&b->mutex);
    free(b->posts);
    free(b);
}

static bool is_recent(const struct usage_post *p)
{
    return clock_now_ms() < p->posted_ms + POST_LIFE_MS;
}

/* Returns the earlier post of that sender, or else an outdated one, or else a new one. */
static struct usage_post *find_place(struct usage_board *b, enum usage_source source, uint64_t id)
{
    struct usage_post *outdated = NULL;

    for (unsigned i = 0; i < b->count; i++) {
        struct usage_post *p = &b->posts[i];

        if (p->source == source && p->id == id) {
            return p;
        }
        if (!is_recent(p)) {
            outdated = p;
        }
    }
    if (outdated != NULL) {
        return outdated;
    }
    b->count++;
    b->posts = mem_resize(b->posts, b->count, sizeof b->posts[0]);
    return &b->posts[b->count - 1];
}

void usage_post(struct usage_board *b, enum usage_source source, uint64_t id, const struct usage *u)
{
    pthread_mutex_lock(&b->mutex);
    *find_place(b, source, id) = (struct usage_post){source, id, clock_now_ms(), *u};
    pthread_mutex_unlock(&b->mutex);
}

unsigned usage_collect(struct usage_board *b, enum usage_source source, struct usage *sum)
{
    unsigned count = 0;

    pthread_mutex_lock(&b->mutex);
    for (unsigned i = 0; i < b->count; i++) {
        if (b->posts[i].source == source && is_recent(&b->posts[i])) {
            usage_add(sum, &b->posts[i].usage);
            count++;
        }
    }
    pthread_mutex_unlock(&b->mutex);
    return count;
}
