/*
 * replay DIR - applies the snapshot and the log in DIR, the directory raft/ of a replica, to a new
 * state machine. It changes nothing in DIR.
 *
 * A replica cannot show this: it serves only after it has logged commands of its own.
 *
 * Output: a line "INDEX DIGEST CODE" for the snapshot and for each later entry. CODE is that of the
 * error of the entry's last command, or "-". Exits with status 1 if the data cannot be read, or if
 * the state breaks an invariant.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "raft_fsm/fsm.h"
#include "raft_fsm/registry/invariants.h"
#include "storage/recovery.h"

static void give_up(const char *why)
{
    fprintf(stderr, "replay: %s\n", why);
    exit(1);
}

static void on_fatal(void *data, enum err err, const char *what)
{
    (void)data;
    (void)err;
    give_up(what);
}

static bool refuse_snapshot(void *data)
{
    (void)data;
    return false;
}

static void print_state(const struct fsm *f, uint64_t index, enum err err)
{
    const char *code = err == ERR_OK ? "-" : err_code(err);

    printf("%" PRIu64 " %016" PRIx64 " %s\n", index, registry_digest(f->registry), code);
}

static void expect_invariants(const struct fsm *f)
{
    const char *broken = invariants_find_broken(f->registry);

    if (broken != NULL) {
        give_up(broken);
    }
}

static void load_snapshot(struct fsm *f, struct raft_snapshot *snapshot)
{
    if (f->raft_fsm.restore(&f->raft_fsm, &snapshot->bufs[0]) != 0) {
        give_up("the snapshot is malformed");
    }
    snapshot->bufs[0].base = NULL; /* the state machine has freed it */
    expect_invariants(f);
    print_state(f, snapshot->index, ERR_OK);
}

/* Returns the error of the entry's last command. */
static enum err apply_entry(struct fsm *f, const struct raft_entry *entry)
{
    void *result;

    if (entry->type != RAFT_COMMAND) {
        return ERR_OK;
    }
    if (f->raft_fsm.apply(&f->raft_fsm, &entry->buf, &result) != 0) {
        give_up("an entry cannot be applied");
    }
    return f->result.verdicts[f->result.count - 1].err;
}

static void replay_log(struct recovery *r)
{
    static const uint8_t hash_key[16] = {0};
    uint64_t applied = 0;
    struct fsm f;

    fsm_init(&f, hash_key, on_fatal, refuse_snapshot, NULL);
    if (r->has_snapshot) {
        applied = r->snapshot.index;
        load_snapshot(&f, &r->snapshot);
    }
    for (size_t i = 0; i < r->n_entries; i++) {
        const uint64_t index = r->start_index + i;

        if (index > applied) {
            const enum err err = apply_entry(&f, &r->entries[i]);

            print_state(&f, index, err);
        }
    }
    expect_invariants(&f);
    fsm_fini(&f);
}

int main(int argc, char **argv)
{
    const struct recovery_options whole_log = {.trailing = UINT64_MAX};
    struct recovery r;
    int dir;

    if (argc != 2) {
        give_up("usage: replay DIR");
    }
    dir = open(argv[1], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        give_up("the directory cannot be opened");
    }
    if (recovery_run(&r, dir, argv[1], NULL, &whole_log) != ERR_OK) {
        give_up(r.why);
    }
    replay_log(&r);
    recovery_fini(&r);
    (void)close(dir);
    return 0;
}
