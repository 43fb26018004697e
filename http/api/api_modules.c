/*
 * /module: the modules of lunatic nodes, with the paths and bodies of lunatic's own control server.
 *
 * An uploaded module is written to a file as it arrives; the modstore thread does the rest. A
 * download is formatted while it is sent. The modstore thread has just read that file, so it is in
 * the page cache.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "http/api/api.h"
#include "http/server/exchange.h"
#include "modules/modstore.h"

enum {
    UPLOAD_BYTES_PER_MS_MIN = 100, /* a client that sends less than 100 kB/s is disconnected */
    READ_BYTES = 8 * 1024,
    BLOCK_BYTES = 4 * READ_BYTES, /* each byte becomes up to 3 digits and a comma */
    WHY_MAX = 256,
};

static const char BEGIN[] = "{\"bytes\":[";
static const char END[] = "]}";

static void refuse_failed(struct exchange *x, int failure)
{
    char why[WHY_MAX];

    (void)snprintf(why, sizeof(why), "the module could not be written to the data directory: %s",
                   strerror(failure));
    exchange_refuse(x, ERR_MODULE_FAILED, why);
}

static struct modstore_job *new_job(struct exchange *x)
{
    x->module = mem_zalloc(1, sizeof(*x->module));
    x->module->file.fd = -1;
    x->module->wake = x->host->wake;
    return x->module;
}

/* --- The modstore job ------------------------------------------------------------- */

static bool is_done(const struct exchange *x)
{
    return modstore_done(service_modules(x->host->service), x->module);
}

static void cancel(struct exchange *x)
{
    atomic_store_explicit(&x->module->cancelled, true, memory_order_relaxed);
}

static void start(struct exchange *x, const struct exchange_job *job)
{
    if (x->host->draining) {
        exchange_refuse(x, ERR_SHUTTING_DOWN, NULL);
        return;
    }
    x->job = job;
    modstore_submit(service_modules(x->host->service), x->module);
}

/* Returns false if the exchange was abandoned, or if the job failed, which refuses the request. */
static bool check_job_result(struct exchange *x)
{
    const struct modstore_job *j = x->module;

    if (x->abandoned) {
        return false;
    }
    if (j->err != ERR_OK) {
        exchange_refuse(x, j->err, j->why[0] != '\0' ? j->why : NULL);
    }
    return j->err == ERR_OK;
}

/* --- POST /module -------------------------------------------------------------------- */

void api_modules_begin_body(struct exchange *x)
{
    struct modstore_job *j = new_job(x);
    int failure;

    j->adds = true;
    failure = modstore_new_file(service_modules(x->host->service), &j->file);
    if (failure != 0) {
        refuse_failed(x, failure);
    }
}

void api_modules_receive(struct exchange *x, const char *bytes, size_t n)
{
    int failure = 0;

    x->conn->large_ms = x->body_bytes / UPLOAD_BYTES_PER_MS_MIN;
    if (x->status == 0 && x->body_bytes <= MODULE_SIZE_MAX) {
        failure =
            modstore_write_file(service_modules(x->host->service), &x->module->file, bytes, n);
    }
    if (failure != 0) {
        refuse_failed(x, failure);
    }
}

static void finish_post(struct exchange *x)
{
    if (check_job_result(x)) {
        buf_printf(&x->out, "{\"module_id\":%" PRIu64 "}", x->module->id);
        exchange_reply(x, MHD_HTTP_OK, "application/json");
    }
}

void api_modules_post(struct exchange *x)
{
    exchange_prepare(x, SERVICE_CLUSTER);
}

void api_modules_post_answer(struct exchange *x)
{
    static const struct exchange_job job = {is_done, finish_post, cancel};

    start(x, &job);
}

/* --- GET /module/{id} ------------------------------------------------------------------ */

/* A response that is being sent. */
struct api_modules_reader {
    int fd;
    bool begun;
    uint32_t left; /* bytes of the module that were not read */
};

static void free_reader(void *data)
{
    struct api_modules_reader *r = data;

    (void)close(r->fd);
    free(r);
}

static size_t format_byte(char *to, uint8_t byte)
{
    size_t n = 0;

    if (byte >= 100) {
        to[n++] = (char)('0' + byte / 100);
    }
    if (byte >= 10) {
        to[n++] = (char)('0' + byte / 10 % 10);
    }
    to[n++] = (char)('0' + byte % 10);
    return n;
}

static ssize_t put_text(char *to, const char *text)
{
    ssize_t n = 0;

    for (; text[n] != '\0'; n++) {
        to[n] = text[n];
    }
    return n;
}

/* Writes the next piece of the response. `max` is BLOCK_BYTES, or less if the whole rest of the
 * response is shorter; so the piece always fits. */
static ssize_t read_answer(void *data, uint64_t at, char *to, size_t max)
{
    struct api_modules_reader *r = data;
    uint8_t bytes[READ_BYTES];
    size_t n = 0, count;

    (void)at;
    (void)max;
    if (!r->begun) {
        r->begun = true;
        return put_text(to, BEGIN);
    }
    if (r->left == 0) {
        return put_text(to, END);
    }
    count = MIN(r->left, (uint32_t)READ_BYTES);
    if (file_read_up_to(r->fd, bytes, count) != (ssize_t)count) {
        return MHD_CONTENT_READER_END_WITH_ERROR;
    }
    for (size_t i = 0; i < count; i++) {
        n += format_byte(to + n, bytes[i]);
        r->left--;
        if (r->left > 0) {
            to[n++] = ',';
        }
    }
    return (ssize_t)n;
}

static void finish_get(struct exchange *x)
{
    struct modstore_job *j = x->module;
    struct api_modules_reader *r;
    uint64_t answer_bytes;

    if (!check_job_result(x)) {
        return;
    }
    r = mem_zalloc(1, sizeof(*r));
    r->fd = j->file.fd;
    r->left = j->sum.size;
    j->file.fd = -1;
    (void)lseek(r->fd, 0, SEEK_SET);
    answer_bytes = strlen(BEGIN) + j->sum.digits + (j->sum.size - 1) + strlen(END);
    x->response =
        MHD_create_response_from_callback(answer_bytes, BLOCK_BYTES, read_answer, r, free_reader);
    CHECK(x->response != NULL);
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

void api_modules_get(struct exchange *x)
{
    exchange_prepare(x, SERVICE_CLUSTER);
}

void api_modules_get_answer(struct exchange *x)
{
    static const struct exchange_job job = {is_done, finish_get, cancel};

    new_job(x)->id = x->path_id;
    start(x, &job);
}
