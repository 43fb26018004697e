#include "command/kubernetes/kube_release.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/decimal.h"
#include "client/c/call.h"

enum { NOTE_MAX = 4 * KUBE_WORD_MAX + 1 };

struct kube_note {
    char kind[KUBE_WORD_MAX], fact[KUBE_WORD_MAX], value[KUBE_WORD_MAX];
    struct kube_order order;
};

/* --- Loading and saving ---------------------------------------------------------------------- */

void kube_release_init(struct kube_release *k, const char *name)
{
    *k = (struct kube_release){.start.kind = "new", .restore.kind = "restore"};
    kube_api_init(&k->config, "/api/v1", "configmaps", name);
    kube_secret_init(&k->seed, name, KUBE_SEED_SUFFIX);
    text_init(&k->notes, KUBE_API_BYTES_MAX);
}

void kube_release_fini(struct kube_release *k)
{
    text_fini(&k->notes);
    kube_secret_fini(&k->seed);
    kube_api_fini(&k->config);
}

void kube_release_text(const struct kube_release *k, const char *key, char *ret, size_t size)
{
    const struct json_doc *doc = &k->config.doc;

    ret[0] = '\0';
    (void)json_doc_string(doc, json_doc_member(doc, 0, "data"), key, ret, size);
}

uint64_t kube_release_number(const struct kube_release *k, const char *key)
{
    char digits[DECIMAL_MAX];
    uint64_t number = 0;

    kube_release_text(k, key, digits, sizeof(digits));
    (void)decimal_parse(digits, strlen(digits), &number);
    return number;
}

bool kube_release_load(struct kube_release *k, struct callsign_answer *answer)
{
    if (!kube_secret_load(&k->seed, answer)) {
        return false;
    }
    if (!kube_api_get(&k->config, answer)) {
        return false;
    }
    kube_release_text(k, k->start.kind, k->start.id, sizeof(k->start.id));
    kube_release_text(k, k->restore.kind, k->restore.id, sizeof(k->restore.id));
    kube_secret_text(&k->seed, KUBE_SEED_CLUSTER, k->cluster, sizeof(k->cluster));
    kube_secret_get(&k->seed, KUBE_SEED_NOTES, &k->notes);
    return true;
}

bool kube_release_save(struct kube_release *k, struct callsign_answer *answer)
{
    if (k->notes.failed) {
        (void)call_finish(answer, CALLSIGN_FAILED, "kubernetes", "the notes do not fit in memory");
        return false;
    }
    if (k->cluster[0] != '\0') {
        kube_secret_set_string(&k->seed, KUBE_SEED_CLUSTER, k->cluster);
    }
    if (k->notes.len > 0) {
        kube_secret_set_string(&k->seed, KUBE_SEED_NOTES, text_string(&k->notes));
    }
    return kube_secret_save(&k->seed, answer);
}

/* --- Notes ----------------------------------------------------------------------------------- */

/* Reads the note at offset *at, and advances that. Returns false at the end. */
static bool read_note(const char *notes, size_t *at, struct kube_note *ret)
{
    int len = 0;
    const int count = sscanf(notes + *at, "%63s %63s %63s %63s%n", ret->kind, ret->order.id,
                             ret->fact, ret->value, &len);

    ret->order.kind = ret->kind;
    *at += (size_t)len;
    return count == 4;
}

static bool is_same_order(const struct kube_order *a, const struct kube_order *b)
{
    return strcmp(a->kind, b->kind) == 0 && strcmp(a->id, b->id) == 0;
}

bool kube_release_find(const struct kube_release *k, const struct kube_order *order,
                       const char *fact, char ret_value[KUBE_WORD_MAX])
{
    struct kube_note note;
    size_t at = 0;

    ret_value[0] = '\0';
    while (read_note(text_string(&k->notes), &at, &note)) {
        if (is_same_order(&note.order, order) && strcmp(note.fact, fact) == 0) {
            memcpy(ret_value, note.value, KUBE_WORD_MAX);
            return true;
        }
    }
    return false;
}

void kube_release_note(struct kube_release *k, const struct kube_order *order, const char *fact,
                       const char *value)
{
    char line[NOTE_MAX];

    if (order->id[0] == '\0' || kube_release_find(k, order, fact, line)) {
        return;
    }
    (void)snprintf(line, sizeof(line), "%s %s %s %s\n", order->kind, order->id, fact, value);
    text_put_string(&k->notes, line);
    (void)printf("request: %s", line);
}

void kube_release_merge(struct kube_release *k, const char *notes)
{
    struct kube_note note;
    size_t at = 0;

    while (read_note(notes, &at, &note)) {
        kube_release_note(k, &note.order, note.fact, note.value);
    }
}

/* --- Requests -------------------------------------------------------------------------------- */

static void tie_order(struct kube_release *k, const struct kube_order *order)
{
    char key[KUBE_WORD_MAX], cluster[KUBE_WORD_MAX], now[DECIMAL_MAX];

    if (order->id[0] == '\0') {
        return;
    }
    if (k->cluster[0] == '\0') {
        (void)snprintf(k->cluster, sizeof(k->cluster), KUBE_RELEASE_NO_CLUSTER);
    }
    (void)snprintf(key, sizeof(key), "%s-cluster", order->kind);
    kube_release_text(k, key, cluster, sizeof(cluster));
    /* If the Secrets are lost with the volumes, nothing is left to compare the id with. */
    if (cluster[0] == '\0' || strcmp(k->cluster, KUBE_RELEASE_NO_CLUSTER) == 0) {
        memcpy(cluster, k->cluster, sizeof(cluster));
    }
    decimal_format((uint64_t)time(NULL), now);
    kube_release_note(k, order, "replaces", cluster);
    kube_release_note(k, order, "at", now);
    if (order == &k->restore && kube_seed_is_used(&k->seed, "restore-done", order->id)) {
        kube_release_note(k, order, "restored", "yes");
    }
    if (kube_seed_is_used(&k->seed, order->kind, order->id)) {
        kube_release_note(k, order, "ended", "earlier-chart");
    }
}

void kube_release_review(struct kube_release *k)
{
    struct kube_note note;
    size_t at = 0;

    tie_order(k, &k->start);
    tie_order(k, &k->restore);
    while (read_note(text_string(&k->notes), &at, &note)) {
        if (strcmp(note.fact, "replaces") != 0) {
            continue;
        }
        if (!is_same_order(&note.order, &k->start) && !is_same_order(&note.order, &k->restore)) {
            kube_release_note(k, &note.order, "ended", "withdrawn");
        } else if (strcmp(note.value, k->cluster) != 0) {
            kube_release_note(k, &note.order, "ended", "another-cluster");
        }
    }
}

bool kube_release_is_open(const struct kube_release *k, const struct kube_order *order)
{
    char value[KUBE_WORD_MAX];

    if (kube_release_find(k, order, "ended", value)) {
        return false;
    }
    return kube_release_find(k, order, "replaces", value);
}
