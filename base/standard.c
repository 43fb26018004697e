#include "base/standard.h"

#include <fcntl.h>
#include <unistd.h>

void standard_occupy(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0) {
            /* open() returns the lowest free number, which is `fd`. The access mode is reversed on
             * purpose, so that reads from descriptor 0 and writes to 1 and 2 still fail. */
            (void)!open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY);
        }
    }
}
