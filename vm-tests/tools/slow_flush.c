/*
 * Preloaded into user-mode Linux, so that each flush of a disk takes FLUSH_NS longer.
 *
 * The disk driver's I/O thread makes no system call for a flush, so this delays the reply instead. A reply is an array of pointers
 * to `struct io_thread_req` (arch/um/drivers/ubd_kern.c), and a flush is the only request without segments.
 */
#define _GNU_SOURCE
#include <stdbool.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct request {
    char other_fields[48];
    int segments;
};

static __thread bool is_io_thread __attribute__((tls_model("initial-exec")));

/* The I/O thread is the only one besides the main thread that reads at an offset. */
ssize_t pread64(int fd, void *buffer, size_t length, off64_t offset)
{
    if (!is_io_thread && gettid() != getpid()) {
        is_io_thread = true;
        prctl(PR_SET_TIMERSLACK, 1);
    }
    return syscall(SYS_pread64, fd, buffer, length, offset);
}

ssize_t write(int fd, const void *buffer, size_t length)
{
    const struct request *const *requests = buffer;

    for (size_t i = 0; is_io_thread && i < length / sizeof(*requests); i++) {
        struct timespec left = {0, FLUSH_NS};

        while (requests[i]->segments == 0 && nanosleep(&left, &left) != 0)
            continue;
    }
    return syscall(SYS_write, fd, buffer, length);
}
