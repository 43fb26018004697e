/* config_file.c - see config_file.h. */
#include "daemon/config_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/file.h"
#include "base/mem.h"
#include "base/plaintext.h"
#include "daemon/config.h"

char *config_file_read(const char *path, char *why, size_t why_len)
{
    char *text = mem_alloc(CONFIG_FILE_BYTES_MAX + 2);
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    ssize_t len = -1;
    int saved = errno;
    const char *fault = NULL;

    if (fd >= 0) {
        len = file_read_up_to(fd, text, CONFIG_FILE_BYTES_MAX + 1);
        saved = errno;
        (void)close(fd);
    }
    if (len < 0) {
        (void)snprintf(why, why_len, "cannot read the configuration file %s: %s", path,
                       strerror(saved));
    } else if (len > CONFIG_FILE_BYTES_MAX) {
        (void)snprintf(why, why_len, "%s: is longer than %d bytes", path, CONFIG_FILE_BYTES_MAX);
    } else {
        size_t text_len = (size_t)len;

        text[len] = '\0';
        fault = plaintext_clean(text, &text_len);
        if (fault == NULL) {
            return text;
        }
        (void)snprintf(why, why_len, "%s: %s", path, fault);
    }
    free(text);
    return NULL;
}

bool config_file_is_typeset(const char *text)
{
    /* The no-break space is U+00A0. The typographic quotes are U+2018 to U+201F. */
    return strstr(text, "\xc2\xa0") != NULL ||
           (strncmp(text, "\xe2\x80", 2) == 0 && (unsigned char)text[2] >= 0x98 &&
            (unsigned char)text[2] <= 0x9f);
}

void config_file_quote(const char *value, struct buf *out)
{
    char quote = strchr(value, '\'') == NULL ? '\'' : '"';
    char *read = mem_string(value);
    bool plain = plaintext_unquote(read, false) == NULL && strcmp(read, value) == 0 &&
                 !config_file_is_typeset(value);

    free(read);
    if (plain) {
        buf_put_string(out, value);
        return;
    }
    buf_put_char(out, quote);
    for (; *value != '\0'; value++) {
        if (quote == '"' && (*value == '"' || *value == '\\')) {
            buf_put_char(out, '\\');
        }
        buf_put_char(out, *value);
    }
    buf_put_char(out, quote);
}
