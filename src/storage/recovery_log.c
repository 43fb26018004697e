/*
 * recovery_log.c - reads the segments of the log; see recovery.h.
 *
 * In ascending order, the files are: obsolete ones (of an earlier generation, or below a gap,
 * because a crash interrupted their removal), the log, and blank ones that were prepared. Within
 * the log the batches follow each other without a gap. logscan.h classifies the bytes after the
 * last one. Later files must not contain batches.
 *
 * Segments long before the end of the snapshot are skipped. The rest is judged as if they had been
 * deleted, which would have lost nothing.
 */
#include "storage/recovery_log.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/thread.h"
#include "storage/logscan.h"

enum { PREFETCH_BYTES = 1 << 20 }; /* the size of one read */

/* One segment in memory. */
struct loaded {
    struct recovery_segment info;
    char name[DISK_NAME_MAX];
    uint8_t *bytes;
    size_t capacity;
};

static enum err read_bytes(struct recovery *r, int fd, struct loaded *seg)
{
    struct stat st;
    size_t got = 0;
    int rv;

    if (fstat(fd, &st) != 0) {
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, 0), "cannot stat: %s",
                               strerror(errno));
    }
    if (st.st_size < 2 * DISK_BLOCK_BYTES || st.st_size % DISK_BLOCK_BYTES != 0) {
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, (uint64_t)st.st_size),
                               "the file was truncated here");
    }
    if ((size_t)st.st_size > seg->capacity) {
        free(seg->bytes);
        seg->capacity = (size_t)st.st_size;
        seg->bytes = disk_alloc(seg->capacity);
    }
    rv = disk_read(fd, seg->bytes, (size_t)st.st_size, 0, &got);
    if (rv != 0) {
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, got), "cannot read: %s",
                               strerror(rv));
    }
    if (got != (size_t)st.st_size) {
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, got),
                               "cannot read: the file became shorter while it was read");
    }
    seg->info.bytes = (uint64_t)st.st_size;
    return ERR_OK;
}

static enum err check_segment(struct recovery *r, struct loaded *seg, uint64_t number)
{
    uint64_t bytes = seg->info.bytes;
    struct logfmt_segment head;
    struct logfmt_batch first;
    enum sector_state state = logfmt_segment_decode(seg->bytes, r->owner, &head);

    if (state != SECTOR_GOOD) {
        return recovery_refuse(r, sector_state_err(state), recovery_at(seg->name, 0),
                               "the head of the segment is %s", sector_state_text(state));
    }
    if (head.number != number) {
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, 0),
                               "the file is segment %" PRIu64 " under another name", head.number);
    }
    if (head.bytes != bytes) {
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, MIN(bytes, head.bytes)),
                               "the file has %" PRIu64 " bytes instead of %" PRIu64, bytes,
                               head.bytes);
    }
    seg->info = (struct recovery_segment){.number = number, .nonce = head.nonce, .bytes = bytes};
    seg->info.blank = disk_is_zero(seg->bytes + DISK_BLOCK_BYTES, (size_t)bytes - DISK_BLOCK_BYTES);
    if (!seg->info.blank && logscan_first(seg->bytes, (size_t)bytes, head.nonce, &first)) {
        seg->info.generation = first.generation;
    } else if (!seg->info.blank) {
        seg->info.generation = UINT64_MAX; /* the generation is unknown */
    }
    return ERR_OK;
}

static enum err load_segment(struct recovery *r, uint64_t number, struct loaded *seg)
{
    enum err err;
    int fd;

    recovery_segment_name(number, seg->name);
    fd = openat(r->dir, seg->name, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, 0), "cannot open: %s",
                               strerror(errno));
    }
    err = read_bytes(r, fd, seg);
    (void)close(fd);
    if (err != ERR_OK) {
        return err;
    }
    return check_segment(r, seg, number);
}

/* --- Entries ------------------------------------------------------------------ */

static void *raft_grow(void *old, size_t n, size_t size)
{
    size_t bytes;
    const bool overflows = __builtin_mul_overflow(n, size, &bytes);
    void *p;

    CHECK(!overflows);
    p = raft_realloc(old, bytes);
    CHECK(p != NULL);
    return p;
}

static void drop_last_entry(struct recovery *r)
{
    CHECK(r->n_entries > 0);
    r->n_entries--;
    raft_free(r->entries[r->n_entries].batch);
}

static void truncate_entries(struct recovery *r, uint64_t index)
{
    while (r->n_entries > 0 && r->start_index + r->n_entries > index) {
        drop_last_entry(r);
    }
    if (r->n_entries == 0) {
        r->start_index = index;
    }
}

static void add_entry(struct recovery *r, const struct logfmt_record *record)
{
    void *payload = raft_grow(NULL, MAX(record->len, 1), 1);
    struct raft_entry *e;

    if (r->n_entries == r->capacity) {
        r->capacity = r->capacity == 0 ? 1024 : 2 * r->capacity;
        r->entries = raft_grow(r->entries, r->capacity, sizeof *r->entries);
    }
    e = &r->entries[r->n_entries++];
    e->term = record->term;
    e->type = record->type;
    e->buf = (struct raft_buffer){payload, record->len};
    e->batch = payload;
    if (record->len > 0) {
        memcpy(payload, record->payload, record->len);
    }
}

static void add_records(struct recovery *r, const uint8_t *records, uint32_t bytes)
{
    struct logfmt_record record;
    uint32_t offset = 0;

    while (logfmt_record_next(records, bytes, &offset, &record)) {
        if (record.type == LOGFMT_TRUNCATE) {
            truncate_entries(r, record.index);
        } else {
            CHECK(record.index == r->start_index + r->n_entries);
            add_entry(r, &record);
        }
    }
}

static uint64_t lowest_index(const uint8_t *records, uint32_t bytes, uint64_t low)
{
    struct logfmt_record record;
    uint32_t offset = 0;

    while (logfmt_record_next(records, bytes, &offset, &record)) {
        if (record.index < low) {
            low = record.index;
        }
    }
    return low;
}

void recovery_log_fini(struct recovery *r)
{
    while (r->n_entries > 0) {
        drop_last_entry(r);
    }
    raft_free(r->entries);
    r->entries = NULL;
    r->capacity = 0;
}

/* --- The walk ------------------------------------------------------------------- */

static void add_segment(struct recovery *r, const struct recovery_segment *info)
{
    r->segments = mem_resize(r->segments, r->n_segments + 1, sizeof *r->segments);
    r->segments[r->n_segments++] = *info;
}

static void add_obsolete(struct recovery *r, uint64_t number)
{
    r->obsolete = mem_resize(r->obsolete, r->n_obsolete + 1, sizeof *r->obsolete);
    r->obsolete[r->n_obsolete++] = number;
}

struct segment_walk {
    bool started; /* there was a batch of the log, so the position is known */
    bool ended;   /* an earlier segment has the dropped last write */
};

/* Adds the entries in the batches of `seg` to the log and moves *s past the last batch. */
static void take_batches(struct recovery *r, struct loaded *seg, struct logscan *s)
{
    struct logfmt_batch batch;
    const uint8_t *records;

    seg->info.low = s->position.next_index;
    while (logscan_next(s, &batch, &records)) {
        seg->info.low = lowest_index(records, batch.records_bytes, seg->info.low);
        if (batch.ballot > r->ballot_seen) {
            r->ballot_seen = batch.ballot;
        }
        add_records(r, records, batch.records_bytes);
    }
}

static enum err judge_end(struct recovery *r, struct segment_walk *w, const struct loaded *seg,
                          const struct logscan *s)
{
    switch (logscan_judge(s)) {
    case LOGSCAN_CLEAN:
        return ERR_OK; /* the log may continue in the next segment */
    case LOGSCAN_TORN:
        r->torn = true;
        break;
    case LOGSCAN_DOUBTFUL:
        r->doubtful = true;
        break;
    case LOGSCAN_DAMAGED:
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, s->offset),
                               "batch %" PRIu64 " (entry %" PRIu64
                               "), which was acknowledged, is damaged",
                               s->position.sequence, s->position.next_index);
    }
    w->ended = true;
    r->cut_segment = seg->info.number;
    r->cut_offset = s->offset;
    return ERR_OK;
}

/* `seg` is refused because it is not blank, although the log was cut in an earlier segment. */
static enum err refuse_after_cut(struct recovery *r, const struct loaded *seg)
{
    char cut[DISK_NAME_MAX];

    if (!logscan_any(seg->bytes, (size_t)seg->info.bytes, seg->info.nonce, DISK_BLOCK_BYTES)) {
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, DISK_BLOCK_BYTES),
                               "the segment is neither blank nor a part of the log");
    }
    recovery_segment_name(r->cut_segment, cut);
    return recovery_refuse(r, ERR_STORAGE, recovery_at(cut, r->cut_offset),
                           "batch %" PRIu64 " (entry %" PRIu64
                           "), which was acknowledged, is damaged: %s has later ones",
                           r->position.sequence, r->position.next_index, seg->name);
}

/* Adds the batches of a segment that is not blank to the log. */
static enum err walk_segment(struct recovery *r, struct segment_walk *w, struct loaded *seg)
{
    size_t n = (size_t)seg->info.bytes;
    struct logfmt_batch first;
    struct logscan s;
    char before[DISK_NAME_MAX];
    bool has_first = logscan_first(seg->bytes, n, seg->info.nonce, &first);

    if (w->ended) {
        return refuse_after_cut(r, seg);
    }
    if (!w->started && has_first) {
        r->position = logfmt_batch_position(&first);
        r->start_index = first.next_index;
    } else if (has_first && first.sequence != r->position.sequence) {
        /* Batches at the end of the previous segment have been replaced by zeros. */
        recovery_segment_name(r->segments[r->n_segments - 1].number, before);
        return recovery_refuse(r, ERR_STORAGE, recovery_at(before, r->end_offset),
                               "batch %" PRIu64 " is followed by batch %" PRIu64
                               ": those between were acknowledged and are missing",
                               r->position.sequence - 1, first.sequence);
    }
    logscan_init(&s, seg->bytes, n, seg->info.nonce, &r->position);
    take_batches(r, seg, &s);
    r->position = s.position;
    seg->info.blank = s.offset == DISK_BLOCK_BYTES;
    seg->info.generation = r->position.generation;
    if (!seg->info.blank) {
        w->started = true;
        r->end_offset = s.offset;
    }
    add_segment(r, &seg->info);
    return judge_end(r, w, seg, &s);
}

static enum err walk_file(struct recovery *r, struct segment_walk *w, struct loaded *seg,
                          uint64_t number)
{
    uint64_t generation = r->has_snapshot ? r->snapshot_head.generation : 0;
    char blank[DISK_NAME_MAX];
    enum err err = load_segment(r, number, seg);

    if (err != ERR_OK) {
        return err;
    }
    if (seg->info.blank) {
        add_segment(r, &seg->info);
        return ERR_OK;
    }
    if (seg->info.generation < generation) {
        if (w->started || r->n_segments > 0) {
            return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, DISK_BLOCK_BYTES),
                                   "an older log follows a newer one");
        }
        add_obsolete(r, number);
        return ERR_OK;
    }
    if (seg->info.generation > generation && seg->info.generation != UINT64_MAX) {
        return recovery_refuse(r, ERR_STORAGE, recovery_at(seg->name, DISK_BLOCK_BYTES),
                               "the snapshot before this log is missing or "
                               "damaged (generation %" PRIu64 ") %s",
                               seg->info.generation, r->damaged);
    }
    if (!w->ended && r->n_segments > 0 && r->segments[r->n_segments - 1].blank) {
        recovery_segment_name(r->segments[r->n_segments - 1].number, blank);
        return recovery_refuse(
            r, ERR_STORAGE, recovery_at(blank, DISK_BLOCK_BYTES),
            "its batches, which were acknowledged, are missing: %s has later ones", seg->name);
    }
    return walk_segment(r, w, seg);
}

/* Describes a segment by its head and that of its first batch. Returns false if either is not
 * intact; the walk then finds the reason. */
static bool peek_segment(const struct recovery *r, uint64_t number, struct recovery_segment *ret)
{
    uint8_t bytes[DISK_BLOCK_BYTES + LOGFMT_BATCH_HEAD_BYTES];
    char name[DISK_NAME_MAX];
    struct logfmt_segment head;
    struct logfmt_batch first;
    size_t got = 0;
    int fd;
    int rv;

    recovery_segment_name(number, name);
    fd = openat(r->dir, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM); /* no readahead */
    rv = disk_read(fd, bytes, sizeof bytes, 0, &got);
    (void)close(fd);
    if (rv != 0 || got != sizeof bytes) {
        return false;
    }
    if (logfmt_segment_decode(bytes, r->owner, &head) != SECTOR_GOOD || head.number != number) {
        return false;
    }
    if (!logscan_first(bytes, sizeof bytes, head.nonce, &first)) {
        return false;
    }
    *ret = (struct recovery_segment){
        .number = number,
        .nonce = head.nonce,
        .bytes = head.bytes,
        .generation = first.generation,
        .low = first.next_index,
    };
    return true;
}

/* Lists the segments from files->numbers[first] on that need not be read, and returns their count.
 * If a segment begins at or before an index, it and the later ones have all entries from that index
 * on, whatever was truncated. */
static size_t skip_segments(struct recovery *r, const struct recovery_numbers *files, size_t first)
{
    const struct snapfile_head *snapshot = &r->snapshot_head;
    struct recovery_segment info;
    uint64_t first_needed;

    CHECK(r->n_segments == 0);
    if (!r->has_snapshot || snapshot->index <= r->options.trailing) {
        return 0;
    }
    first_needed = snapshot->index - r->options.trailing + 1;
    for (size_t i = first; i < files->n; i++) {
        if (!peek_segment(r, files->numbers[i], &info)) {
            break;
        }
        if (info.generation != snapshot->generation || info.low > first_needed) {
            break;
        }
        add_segment(r, &info);
    }
    if (r->n_segments > 0) {
        r->n_segments--; /* the walk begins with this one */
    }
    return r->n_segments;
}

/* --- Reading ahead -------------------------------------------------------------- */

struct prefetch {
    int dir;
    const struct recovery_numbers *files;
    size_t first; /* the index in `files` of the first segment to read */
};

/* Brings a segment into the page cache. Errors are left to the walk, which reports them. */
static void prefetch_segment(int dir, uint64_t number, uint8_t *scratch)
{
    char name[DISK_NAME_MAX];
    size_t got = PREFETCH_BYTES;
    int fd;

    recovery_segment_name(number, name);
    fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    for (uint64_t offset = 0; got == PREFETCH_BYTES; offset += got) {
        if (disk_read(fd, scratch, PREFETCH_BYTES, offset, &got) != 0) {
            break;
        }
    }
    (void)close(fd);
}

static void *prefetch_segments(void *data)
{
    const struct prefetch *p = data;
    uint8_t *scratch = disk_alloc(PREFETCH_BYTES);

    for (size_t i = p->first; i < p->files->n; i++) {
        prefetch_segment(p->dir, p->files->numbers[i], scratch);
    }
    free(scratch);
    return NULL;
}

/* Lets the caller use the CPU for the snapshot while another thread waits for the segments from
 * files->numbers[first] on. That thread must not allocate the entries: malloc() has an arena for
 * each thread, so the caller could not reuse their memory after a snapshot has freed them. */
static void preview_snapshot(struct recovery *r, const struct recovery_numbers *files, size_t first)
{
    struct prefetch prefetch = {.dir = r->dir, .files = files, .first = first};
    pthread_t thread;
    int rv;

    thread_start(&thread, prefetch_segments, &prefetch);
    r->options.preview(r->options.data, &r->snapshot.bufs[0]);
    rv = pthread_join(thread, NULL);
    CHECK(rv == 0);
}

/* --- The whole log -------------------------------------------------------------- */

enum err recovery_log_walk(struct recovery *r, const struct recovery_numbers *files)
{
    struct loaded seg = {.bytes = NULL};
    struct segment_walk w = {.started = false};
    enum err err = ERR_OK;
    size_t first = files->n;

    /* The log consists of the last run of consecutively numbered segments. */
    while (first > 0 &&
           (first == files->n || files->numbers[first - 1] + 1 == files->numbers[first])) {
        first--;
    }
    for (size_t i = 0; i < first; i++) {
        add_obsolete(r, files->numbers[i]);
    }
    r->position = (struct logfmt_position){.sequence = 1, .next_index = 1};
    if (r->has_snapshot) {
        r->position.sequence = r->snapshot_head.sequence;
        r->position.generation = r->snapshot_head.generation;
        r->position.next_index = r->snapshot_head.index + 1;
    }
    r->start_index = r->position.next_index;
    first += skip_segments(r, files, first);
    if (r->has_snapshot && r->options.preview != NULL) {
        preview_snapshot(r, files, first);
    }
    for (size_t i = first; i < files->n && err == ERR_OK; i++) {
        err = walk_file(r, &w, &seg, files->numbers[i]);
    }
    free(seg.bytes);
    if (r->n_entries == 0) {
        recovery_log_fini(r); /* libraft expects no array for an empty log */
    }
    return err;
}
