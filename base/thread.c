#include "base/thread.h"

#include "base/check.h"

void thread_start(pthread_t *ret_thread, void *(*run)(void *data), void *data)
{
    int rv = thread_create(ret_thread, NULL, run, data);

    CHECK(rv == 0);
}
