#include "web/httpd.h"

#include <stdint.h>
#include <string.h>

#include "web/head.h"
#include "web/tls.h"

static bool is_before_1_0(void)
{
    return MHD_get_version()[0] == '0';
}

static size_t keep_escapes(void *data, struct MHD_Connection *connection, char *text)
{
    (void)data;
    (void)connection;
    return strlen(text);
}

struct MHD_Daemon *httpd_start(const struct httpd_config *config)
{
    /* Unless it is strict, version 1.0.1 misreads a chunk with an extension. If it is strict,
     * version 0.9 sends two header sections in response to a request without Host. */
    const int is_strict = !is_before_1_0();
    struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_PRIORITIES, 0, (void *)(uintptr_t)TLS_PRIORITIES},
        {MHD_OPTION_ARRAY, 0, (void *)(uintptr_t)config->tls},
        {MHD_OPTION_END, 0, NULL},
    };
    unsigned flags = config->flags;

    if (config->tls != NULL) {
        flags |= MHD_USE_TLS;
    } else {
        tls[0].option = MHD_OPTION_END;
    }
    /* clang-format off */
    return MHD_start_daemon(flags, 0, NULL, NULL, config->on_request, config->data,
        MHD_OPTION_ARRAY, config->options,
        MHD_OPTION_ARRAY, tls,
        MHD_OPTION_LISTEN_SOCKET, config->listen_fd,
        MHD_OPTION_STRICT_FOR_CLIENT, is_strict,
        MHD_OPTION_UNESCAPE_CALLBACK, keep_escapes, NULL,
        MHD_OPTION_URI_LOG_CALLBACK, config->on_target, config->data,
        MHD_OPTION_END);
    /* clang-format on */
}

/* libmicrohttpd parses the query after on_target. Version 1.0.1 then crashes if a long request has
 * no headers, and its last parameter has no value. In version 0.9, the connection hangs if the
 * parameters use up its memory. So the query is cut off in the buffer that the library is about to
 * modify. */
const char *httpd_hide_query(const char *target)
{
    const char *end;
    char *question;

    if (target == NULL) {
        return NULL;
    }
    end = target + strlen(target);
    question = strchr(target, '?');
    if (question != NULL && question[1] != '\0') {
        question[1] = '\0';
    }
    return end;
}

static enum MHD_Result on_header(void *data, enum MHD_ValueKind kind, const char *name,
                                 const char *value)
{
    (void)kind;
    head_add(data, name, value != NULL ? value : "");
    return MHD_YES;
}

void httpd_read_head(struct MHD_Connection *connection, struct head *head)
{
    MHD_get_connection_values(connection, MHD_HEADER_KIND, on_header, head);
    head_end(head);
}

/* Version 0.9 passes the target as a string, which ends at the first NUL that the client sent. The
 * request would change another name than the client wrote. The version begins one byte after the
 * real end of the target. */
static bool target_has_nul(const char *target_end, const char *version)
{
    if (target_end == NULL) {
        return true;
    }
    return is_before_1_0() && version[0] != '\0' && version != target_end + 1;
}

static void refuse_line(struct head *head, enum err err, const char *detail)
{
    head->broken = true;
    if (head->err == ERR_OK) {
        head->err = err;
        head->detail = detail;
    }
}

void httpd_check_line(struct head *head, const char *target_end, const char *version)
{
    if (head->host == NULL && strcmp(version, "HTTP/1.0") != 0) {
        refuse_line(head, ERR_BAD_HEADER, HEAD_NO_HOST);
    } else if (target_has_nul(target_end, version)) {
        refuse_line(head, ERR_BAD_REQUEST, "the request target is malformed");
    }
}
