/*
 * datadir_hosts.c - the file `hosts` in a data directory: where the other replicas were reached
 * last. See datadir.h. One line for each address that is a name, the newest first:
 *
 *   r2.example:7101 10.0.0.2:7101
 *
 * replica_addresses.c keeps the HTTP address of each member in the same way, under a key that is
 * no address:
 *
 *   http/2/ r2.example:8101
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/file.h"
#include "daemon/datadir.h"
#include "daemon/datadir_file.h"

void datadir_read_hosts(struct datadir *d, char ret_text[DATADIR_HOSTS_BYTES_MAX])
{
    ssize_t len = -1;

    if (datadir_file_read(d, "hosts", ret_text, DATADIR_HOSTS_BYTES_MAX - 1, &len) != ERR_OK ||
        len < 0) {
        len = 0;
    }
    ret_text[len] = '\0';
}

/* The line of `address`, or NULL. */
static const char *find_line(const char *text, const char *address)
{
    size_t len = strlen(address);

    while (text != NULL && *text != '\0') {
        if (strncmp(text, address, len) == 0 && text[len] == ' ') {
            return text;
        }
        text = strchr(text, '\n');
        if (text != NULL) {
            text++;
        }
    }
    return NULL;
}

bool datadir_find_host(const char *text, const char *address, char *ret_numeric, size_t size)
{
    const char *line = find_line(text, address);
    const char *numeric;
    size_t len;

    if (line == NULL) {
        return false;
    }
    numeric = line + strlen(address) + 1;
    len = strcspn(numeric, "\n");
    if (len == 0 || len >= size) {
        return false;
    }
    memcpy(ret_numeric, numeric, len);
    ret_numeric[len] = '\0';
    return true;
}

/* Puts a line in front and removes the older one of this address. The oldest lines that do not fit
 * are cut. */
static void put_first(char *text, const char *address, const char *numeric)
{
    char old[DATADIR_HOSTS_BYTES_MAX];
    const char *line = find_line(text, address);
    size_t before = strlen(text);
    const char *after = "";

    if (line != NULL) {
        before = (size_t)(line - text);
        after = line + strcspn(line, "\n");
        if (*after == '\n') {
            after++;
        }
    }
    (void)snprintf(old, sizeof old, "%.*s%s", (int)before, text, after);
    if (snprintf(text, DATADIR_HOSTS_BYTES_MAX, "%s %s\n%s", address, numeric, old) >=
        DATADIR_HOSTS_BYTES_MAX) {
        char *end = strrchr(text, '\n');

        end[1] = '\0';
    }
}

void datadir_note_host(struct datadir *d, char text[DATADIR_HOSTS_BYTES_MAX], const char *address,
                       const char *numeric)
{
    int fd;
    bool written;

    put_first(text, address, numeric);
    fd = openat(d->fd, "hosts.new", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0) {
        return;
    }
    written = file_write_all(fd, text, strlen(text));
    (void)close(fd);
    if (!written || renameat(d->fd, "hosts.new", d->fd, "hosts") != 0) {
        (void)unlinkat(d->fd, "hosts.new", 0);
    }
}
