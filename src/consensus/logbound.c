#include "consensus/logbound.h"

#include <sys/param.h>

/* A size sample is taken whenever the log has grown by bytes_max / PARTS. */
enum { PARTS = 32 };

void logbound_init(struct logbound *l, uint64_t bytes_max)
{
    *l = (struct logbound){.bytes_max = bytes_max};
}

static const struct logbound_mark *mark(const struct logbound *l, uint64_t number)
{
    return &l->marks[number % LOGBOUND_MARKS];
}

void logbound_add(struct logbound *l, uint64_t index, uint64_t bytes)
{
    if (l->marks_made == 0 ||
        l->bytes - mark(l, l->marks_made - 1)->bytes >= l->bytes_max / PARTS) {
        l->marks[l->marks_made++ % LOGBOUND_MARKS] = (struct logbound_mark){index - 1, l->bytes};
    }
    l->index = index;
    l->bytes += bytes;
    while (l->kept < l->marks_made - 1 && l->bytes - mark(l, l->kept)->bytes > l->bytes_max / 2) {
        l->kept++;
    }
}

/* Returns the total bytes of the entries up to `index`. The result may be slightly too low. */
static uint64_t bytes_up_to(const struct logbound *l, uint64_t index)
{
    const uint64_t oldest = l->marks_made - MIN(l->marks_made, LOGBOUND_MARKS);

    for (uint64_t at = l->marks_made; at > oldest; at--) {
        if (mark(l, at - 1)->index <= index) {
            return mark(l, at - 1)->bytes;
        }
    }
    if (l->marks_made == 0) {
        return 0;
    }
    return mark(l, oldest)->bytes;
}

bool logbound_is_due(struct logbound *l, uint64_t index, uint64_t bytes)
{
    if (index != l->snapshot.index) {
        l->snapshot = (struct logbound_mark){index, bytes_up_to(l, index)};
    }
    return l->bytes - l->snapshot.bytes >= MAX(bytes, l->bytes_max);
}

unsigned logbound_trailing(const struct logbound *l, unsigned most)
{
    uint64_t entries;

    if (l->kept == 0) {
        return most; /* the whole log is within the size limit */
    }
    entries = l->index - mark(l, l->kept)->index;
    return (unsigned)MIN(entries, most);
}
