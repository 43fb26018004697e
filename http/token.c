#include "http/token.h"

#include <errno.h>
#include <fcntl.h>
#include <gnutls/crypto.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/decimal.h"
#include "base/file.h"
#include "base/hex.h"
#include "base/mem.h"
#include "base/plaintext.h"
#include "trust/base64url.h"

enum {
    WORDS_MAX = 9, /* name, role, hash, six bindings */
    /* The width of tokens_digest(). The floating-point numbers of Prometheus hold it exactly. */
    DIGEST_BITS = 48,
};

/* People and scanners recognize tokens by this prefix. */
#define TEXT_PREFIX "callsign_"

struct tokens {
    unsigned holders;
    size_t count;
    struct token *at; /* sorted by digest */
};

static const char *const roles[] = {
    [ROLE_JOIN] = "join", [ROLE_BACKUP] = "backup", [ROLE_METRICS] = "metrics",
    [ROLE_READ] = "read", [ROLE_WRITE] = "write",   [ROLE_ADMIN] = "admin"};

void token_hash(const char *text, size_t len, uint8_t ret_digest[TOKEN_DIGEST_LEN])
{
    const int rv = gnutls_hash_fast(GNUTLS_DIG_SHA256, text, len, ret_digest);

    CHECK(rv == 0);
}

/* --- One line --------------------------------------------------------------- */

static bool read_name(const char *word, struct token *t)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                  "0123456789._@-";
    size_t len = strlen(word);

    if (len == 0 || len > TOKEN_NAME_MAX || strspn(word, allowed) != len) {
        return false;
    }
    memcpy(t->name, word, len + 1);
    return true;
}

static bool read_role(const char *word, struct token *t)
{
    for (int i = ROLE_JOIN; i <= ROLE_ADMIN; i++) {
        if (strcmp(word, roles[i]) == 0) {
            t->role = (enum role)i;
            return true;
        }
    }
    return false;
}

static bool read_digest(const char *word, struct token *t)
{
    if (strlen(word) != (size_t)TOKEN_DIGEST_LEN * 2) {
        return false;
    }
    for (size_t i = 0; i < (size_t)TOKEN_DIGEST_LEN * 2; i++) {
        int digit = hex_digit(word[i]);

        if (digit < 0) {
            return false;
        }
        t->digest[i / 2] = (uint8_t)(t->digest[i / 2] << 4 | digit);
    }
    return true;
}

static bool read_envs(const char *list, struct token *t)
{
    if (t->envs_count != 0) {
        return false;
    }
    for (;;) {
        size_t len = strcspn(list, ",");

        if (t->envs_count == TOKEN_ENVS_MAX || !decimal_parse(list, len, &t->envs[t->envs_count])) {
            return false;
        }
        t->envs_count++;
        if (list[len] == '\0') {
            return true;
        }
        list += len + 1;
    }
}

static bool read_binding(const char *word, struct token *t)
{
    if (strncmp(word, "env=", 4) == 0) {
        return read_envs(word + 4, t);
    }
    if (strncmp(word, "node=", 5) == 0 && !t->node_bound) {
        t->node_bound = true;
        return decimal_parse(word + 5, strlen(word + 5), &t->node_id);
    }
    if (strncmp(word, "names=", 6) == 0 && t->names_max == 0) {
        return decimal_parse(word + 6, strlen(word + 6), &t->names_max) && t->names_max > 0;
    }
    if (strncmp(word, "bytes=", 6) == 0 && t->bytes_max == 0) {
        return decimal_parse(word + 6, strlen(word + 6), &t->bytes_max) && t->bytes_max > 0;
    }
    if (strcmp(word, "own-leases") == 0 && !t->own_leases) {
        t->own_leases = true;
        return true;
    }
    if (strcmp(word, "own-names") == 0 && !t->own_names) {
        t->own_names = true;
        return true;
    }
    if (strcmp(word, "leases") == 0 && !t->leases) {
        t->leases = true;
        return true;
    }
    return false;
}

/* Splits a line into words, up to a comment, and ends `words` with NULL. Returns false if there are
 * too many words. */
static bool split_words(char *line, char *words[WORDS_MAX + 1])
{
    unsigned n = 0;

    for (;;) {
        line += strspn(line, " \t");
        if (*line == '\0' || *line == '#') {
            words[n] = NULL;
            return true;
        }
        if (n == WORDS_MAX) {
            return false;
        }
        words[n++] = line;
        line += strcspn(line, " \t");
        if (*line != '\0') {
            *line++ = '\0';
        }
    }
}

/* Reads NAME ROLE [SHA256] [BINDING...]. Returns what is wrong with it, or NULL. */
static const char *read_words(char *const *words, bool with_digest, struct token *t)
{
    memset(t, 0, sizeof(*t));
    if (words[0] == NULL || !read_name(words[0], t)) {
        return "the first word must be a name of 1 to 64 letters, digits and any of ._@-";
    }
    if (words[1] == NULL || !read_role(words[1], t)) {
        return "the second word must be a role: join, backup, metrics, read, write or admin";
    }
    words += 2;
    if (with_digest) {
        if (words[0] == NULL || !read_digest(words[0], t)) {
            return "the third word must be a SHA-256 of 64 hex digits";
        }
        words++;
    }
    for (; *words != NULL; words++) {
        if (!read_binding(*words, t)) {
            return "a binding must be env=ID,ID..., node=ID, names=N, bytes=N, leases, "
                   "own-leases or own-names, each once, with at most 16 environments";
        }
    }
    if ((t->role == ROLE_ADMIN || t->role == ROLE_JOIN) && token_bound(t)) {
        return "a token with the role admin or join cannot be bound to environments or a node";
    }
    if (t->own_names && !t->node_bound) {
        return "the binding own-names needs node=ID";
    }
    if (t->own_leases && t->leases) {
        return "the bindings leases and own-leases exclude each other";
    }
    if (token_binds_author(t) && t->role != ROLE_WRITE) {
        return "the bindings own-leases and bytes=N need the role write";
    }
    if (t->role == ROLE_BACKUP && token_bound(t)) {
        return "a token with the role backup cannot be bound to environments or a node";
    }
    return NULL;
}

/* A comment is refused: it could hide a binding. */
const char *token_parse(char *line, struct token *ret_token)
{
    char *words[WORDS_MAX + 1];

    if (strchr(line, '#') != NULL || !split_words(line, words)) {
        return "a token must be NAME ROLE " TOKEN_BINDINGS;
    }
    return read_words(words, false, ret_token);
}

const char *token_role(const struct token *t)
{
    return roles[t->role];
}

bool token_bound(const struct token *t)
{
    return t->node_bound || t->envs_count != 0;
}

bool token_binds_author(const struct token *t)
{
    return t->own_leases || t->bytes_max != 0;
}

bool token_has_env(const struct token *t, uint64_t env_id)
{
    for (unsigned i = 0; i < t->envs_count; i++) {
        if (t->envs[i] == env_id) {
            return true;
        }
    }
    return t->envs_count == 0;
}

/* --- The file --------------------------------------------------------------- */

static int compare(const void *a, const void *b)
{
    return memcmp(((const struct token *)a)->digest, ((const struct token *)b)->digest,
                  TOKEN_DIGEST_LEN);
}

/* Adds the token of a line, if it has one. Returns what is wrong with the line, or NULL. */
static const char *add_line(struct tokens *t, char *line)
{
    char *words[WORDS_MAX + 1];
    struct token token;
    const char *why;

    if (!split_words(line, words)) {
        return "a line must be NAME ROLE SHA256 " TOKEN_BINDINGS;
    }
    if (words[0] == NULL) {
        return NULL;
    }
    why = read_words(words, true, &token);
    if (why != NULL) {
        return why;
    }
    if (t->count == TOKENS_MAX) {
        return "there are more than 10000 tokens";
    }
    if ((t->count & (t->count - 1)) == 0) { /* the capacity is a power of two */
        t->at = mem_resize(t->at, MAX(t->count * 2, 1U), sizeof(t->at[0]));
    }
    t->at[t->count++] = token;
    return NULL;
}

static enum err parse(struct tokens *t, struct file_content *f, const char *path, char *errmsg,
                      size_t errmsg_len)
{
    const char *why = plaintext_clean(f->bytes, &f->len);
    unsigned line = 1;
    char *end;

    if (why != NULL) {
        (void)snprintf(errmsg, errmsg_len, "%s: %s", path, why);
        return ERR_CONFIG;
    }
    for (char *at = f->bytes; at < f->bytes + f->len; at = end + 1) {
        end = strchrnul(at, '\n');
        *end = '\0';
        why = add_line(t, at);
        if (why != NULL) {
            (void)snprintf(errmsg, errmsg_len, "%s:%u: %s", path, line, why);
            return ERR_CONFIG;
        }
        line++;
    }
    if (t->count > 0) {
        qsort(t->at, t->count, sizeof(t->at[0]), compare);
    }
    for (size_t i = 1; i < t->count; i++) {
        if (compare(&t->at[i - 1], &t->at[i]) == 0) {
            (void)snprintf(errmsg, errmsg_len, "%s: %s and %s are the same token", path,
                           t->at[i - 1].name, t->at[i].name);
            return ERR_CONFIG;
        }
    }
    return ERR_OK;
}

enum err tokens_load(const char *path, char *errmsg, size_t errmsg_len, struct tokens **ret_tokens)
{
    struct file_content f;
    struct tokens *t;
    enum err err = file_read(path, true, &f, errmsg, errmsg_len);

    if (err != ERR_OK) {
        return err;
    }
    t = mem_zalloc(1, sizeof(*t));
    t->holders = 1;
    err = parse(t, &f, path, errmsg, errmsg_len);
    file_free(&f);
    if (err != ERR_OK) {
        tokens_release(t);
        return err;
    }
    *ret_tokens = t;
    return ERR_OK;
}

struct tokens *tokens_combine(const struct tokens *file, const struct token *more, size_t count)
{
    struct tokens *t = mem_zalloc(1, sizeof(*t));

    *t = (struct tokens){.holders = 1, .at = mem_zalloc(file->count + count + 1, sizeof(*more))};
    for (size_t i = 0; i < count; i++) {
        t->at[t->count++] = more[i];
    }
    for (size_t i = 0; i < file->count; i++) {
        t->at[t->count++] = file->at[i];
    }
    qsort(t->at, t->count, sizeof(t->at[0]), compare);
    return t;
}

struct tokens *tokens_hold(struct tokens *t)
{
    if (t != NULL) {
        t->holders++;
    }
    return t;
}

void tokens_release(struct tokens *t)
{
    if (t == NULL) {
        return;
    }
    t->holders--;
    if (t->holders == 0) {
        free(t->at);
        free(t);
    }
}

size_t tokens_count(const struct tokens *t)
{
    return t->count;
}

static uint64_t digest_of(const struct token *t)
{
    uint64_t sum = 0;
    uint8_t digest[TOKEN_DIGEST_LEN];
    struct buf text;

    buf_init(&text, TOKEN_LINE_MAX);
    buf_put(&text, t->digest, sizeof(t->digest));
    buf_printf(&text, "%s %d %" PRIu64 " %" PRIu64 " %d", roles[t->role], t->node_bound, t->node_id,
               t->names_max, t->leases);
    for (unsigned i = 0; i < t->envs_count; i++) {
        buf_printf(&text, " %" PRIu64, t->envs[i]);
    }
    if (t->own_names) {
        buf_put_string(&text, " own-names");
    }
    if (t->own_leases) {
        buf_printf(&text, " own-leases=%s", t->name); /* the name decides which leases it has */
    }
    if (t->bytes_max != 0) {
        buf_printf(&text, " bytes=%" PRIu64, t->bytes_max);
    }
    token_hash((const char *)text.data, text.len, digest);
    buf_fini(&text);
    for (unsigned i = 0; i < DIGEST_BITS / 8; i++) {
        sum = sum << 8 | digest[i];
    }
    return sum;
}

uint64_t tokens_digest(const struct tokens *t)
{
    uint64_t digest = 0;

    for (size_t i = 0; i < t->count; i++) {
        digest ^= digest_of(&t->at[i]);
    }
    return digest + 1;
}

/* --- Finding a token --------------------------------------------------------- */

static uint32_t head_of(const uint8_t digest[TOKEN_DIGEST_LEN])
{
    return (uint32_t)digest[0] << 24 | (uint32_t)digest[1] << 16 | (uint32_t)digest[2] << 8 |
           digest[3];
}

static const struct token *find(const struct tokens *t, const uint8_t digest[TOKEN_DIGEST_LEN])
{
    size_t low = 0, high = t->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (head_of(t->at[middle].digest) < head_of(digest)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    for (; low < t->count && head_of(t->at[low].digest) == head_of(digest); low++) {
        if (gnutls_memcmp(t->at[low].digest, digest, TOKEN_DIGEST_LEN) == 0) {
            return &t->at[low];
        }
    }
    return NULL;
}

const struct token *tokens_find(const struct tokens *t, const char *text, size_t len)
{
    uint8_t digest[TOKEN_DIGEST_LEN];

    token_hash(text, len, digest);
    return find(t, digest);
}

const struct token *tokens_find_again(const struct tokens *t, const struct token *earlier)
{
    const struct token *found = find(t, earlier->digest);

    if (found == NULL || found->has_expired) {
        return NULL;
    }
    return found;
}

/* --- Creating a token ------------------------------------------------------------- */

/* Makes TEXT_PREFIX and 43 characters of base64url (RFC 4648, 5). */
void token_put_text(const uint8_t secret[TOKEN_SECRET_BYTES], struct buf *out)
{
    buf_put_string(out, TEXT_PREFIX);
    base64url_encode(secret, TOKEN_SECRET_BYTES, out);
}

static void make_line(char *const *words, const struct buf *text, struct buf *out)
{
    uint8_t digest[TOKEN_DIGEST_LEN];
    char hex[2 * TOKEN_DIGEST_LEN + 1];

    token_hash((const char *)text->data, text->len, digest);
    hex_format(digest, TOKEN_DIGEST_LEN, hex);
    buf_printf(out, "%s %s %s", words[0], words[1], hex);
    for (words += 2; *words != NULL; words++) {
        buf_printf(out, " %s", *words);
    }
    buf_put_char(out, '\n');
    CHECK(!out->overflow);
}

/* Whether the last line has no newline: an editor may have removed it. */
static bool lacks_final_newline(int fd)
{
    off_t end = lseek(fd, 0, SEEK_END);
    char last = '\n';

    return end > 0 && pread(fd, &last, 1, end - 1) == 1 && last != '\n';
}

/* Makes a new file readable by its group, if it inherited that group. A directory such as
 * /etc/callsignd gives new files its own group, whose members run the replica. */
static void share_with_group(int fd)
{
    struct stat st;

    if (fstat(fd, &st) == 0 && st.st_size == 0 && st.st_gid != getegid()) {
        (void)fchmod(fd, 0640);
    }
}

static bool write_and_sync(int fd, const struct buf *line)
{
    if (lacks_final_newline(fd) && !file_write_all(fd, "\n", 1)) {
        return false;
    }
    if (!file_write_all(fd, line->data, line->len)) {
        return false;
    }
    return file_sync(fd);
}

/* Writes the line, or nothing: a part of a line would make the whole file invalid. The lock
 * prevents concurrent appends, which the truncation after an error would remove. */
static bool write_line(int fd, const struct buf *line)
{
    off_t end;
    int error, ignored;

    if (flock(fd, LOCK_EX) != 0) {
        return false;
    }
    end = lseek(fd, 0, SEEK_END);
    if (write_and_sync(fd, line)) {
        return true;
    }
    error = errno;
    ignored = ftruncate(fd, end); /* the first error is reported */
    (void)ignored;
    errno = error;
    return false;
}

static bool append(const char *path, const struct buf *line)
{
    int fd = open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC | O_NOCTTY, 0600);
    bool done;

    if (fd < 0) {
        return false;
    }
    share_with_group(fd);
    done = write_line(fd, line);
    if (close(fd) != 0) {
        return false;
    }
    return done;
}

/* Returns ERR_CONFIG if the file is not plain text, for example UTF-16, so that a line of UTF-8
 * would make it unreadable. Other errors are left to append(). */
static enum err check_plain(const char *path, char *errmsg, size_t errmsg_len)
{
    struct file_content f;
    const char *why;
    enum err err = ERR_OK;

    if (file_read(path, false, &f, errmsg, errmsg_len) != ERR_OK) {
        return ERR_OK; /* usually the file does not exist yet */
    }
    why = plaintext_clean(f.bytes, &f.len);
    if (why != NULL) {
        (void)snprintf(errmsg, errmsg_len, "%s: %s", path, why);
        err = ERR_CONFIG;
    }
    file_free(&f);
    return err;
}

enum err token_new(const char *path, char *const *words, FILE *out, char *errmsg, size_t errmsg_len)
{
    uint8_t secret[TOKEN_SECRET_BYTES];
    struct token ignored;
    struct buf text, line;
    ssize_t random_bytes;
    const char *why = read_words(words, false, &ignored);
    enum err err = ERR_OK;

    if (why != NULL) {
        (void)snprintf(errmsg, errmsg_len, "%s", why);
        return ERR_CONFIG;
    }
    if (check_plain(path, errmsg, errmsg_len) != ERR_OK) {
        return ERR_CONFIG;
    }
    buf_init(&text, TOKEN_LINE_MAX);
    buf_init(&line, TOKEN_LINE_MAX);
    random_bytes = getrandom(secret, sizeof(secret), 0);
    CHECK(random_bytes == sizeof(secret));
    token_put_text(secret, &text);
    explicit_bzero(secret, sizeof(secret));
    make_line(words, &text, &line);
    if (!append(path, &line)) {
        (void)snprintf(errmsg, errmsg_len, "%s: %s", path, strerror(errno));
        err = ERR_SYSTEM;
    } else if (fprintf(out, "%.*s\n", (int)text.len, (const char *)text.data) < 0 ||
               fflush(out) != 0) {
        (void)snprintf(errmsg, errmsg_len, "cannot write the token: %s", strerror(errno));
        err = ERR_SYSTEM;
    }
    buf_fini(&text);
    buf_fini(&line);
    return err;
}
