#include "command/open_pipes.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PIPE_LINK "pipe:["

/* The input of a pipeline is among the first descriptors, and a server may have a million. */
enum { DESCRIPTORS_MAX = 64 };

/* Returns 0 unless the descriptor is an unnamed pipe. Unlike stat(), this asks no file system. */
static unsigned long find_inode(int dir_fd, const char *name)
{
    char target[32] = "";

    if (readlinkat(dir_fd, name, target, sizeof(target) - 1) < 0 ||
        strncmp(target, PIPE_LINK, strlen(PIPE_LINK)) != 0) {
        return 0;
    }
    return strtoul(target + strlen(PIPE_LINK), NULL, 10);
}

static void open_pipe(struct open_pipes *o, int dir_fd, const char *name)
{
    const unsigned long inode = find_inode(dir_fd, name);

    if (inode == 0 || o->count == OPEN_PIPES_MAX || o->count >= (size_t)getdtablesize() / 2) {
        return;
    }
    for (size_t i = 0; i < o->count; i++) {
        if (o->at[i].inode == inode) {
            return;
        }
    }
    const int fd = openat(dir_fd, name, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);

    if (fd >= 0) {
        o->at[o->count].inode = inode;
        o->at[o->count].fd = fd;
        o->count++;
    }
}

void open_pipes_add(struct open_pipes *o, int proc_fd, pid_t pid)
{
    char path[32];
    const struct dirent *entry;

    (void)snprintf(path, sizeof(path), "%d/fd", (int)pid);
    const int dir_fd = openat(proc_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (dir_fd < 0) {
        return;
    }
    DIR *descriptors = fdopendir(dir_fd);

    if (descriptors == NULL) {
        (void)close(dir_fd);
        return;
    }
    for (int i = 0; i < DESCRIPTORS_MAX && (entry = readdir(descriptors)) != NULL; i++) {
        open_pipe(o, dir_fd, entry->d_name);
    }
    (void)closedir(descriptors);
}

void open_pipes_fini(struct open_pipes *o)
{
    while (o->count > 0) {
        (void)close(o->at[--o->count].fd);
    }
}
