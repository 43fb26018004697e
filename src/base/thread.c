#include "base/thread.h"

#include "base/check.h"

void thread_start(pthread_t *ret_thread, void *(*run)(void *data), void *data)
{
    CHECK(thread_create(ret_thread, NULL, run, data) == 0);
}
