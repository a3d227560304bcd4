/*
 * Preloaded into user-mode Linux, so that each flush of a disk takes FLUSH_NS longer. Unless they are 0, OPERATION_NS and BYTE_NS
 * limit the rate of all disks together.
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
/* The bytes that were transferred since the last reply, and the time until which the limits are used up. */
static long long transferred, busy_until;

/* Like a provider's token bucket, this allows a burst of a tenth of a second. */
static void limit_rate(long long operations)
{
    struct timespec time;
    long long for_operations = operations * OPERATION_NS, for_bytes = transferred * BYTE_NS;

    clock_gettime(CLOCK_MONOTONIC, &time);
    long long now = time.tv_sec * 1000000000LL + time.tv_nsec;
    if (busy_until < now - 100000000)
        busy_until = now - 100000000;
    busy_until += for_operations > for_bytes ? for_operations : for_bytes;
    transferred = 0;

    time = (struct timespec){busy_until / 1000000000, busy_until % 1000000000};
    while (busy_until > now && clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL) != 0)
        continue;
}

/* The I/O thread is the only one besides the main thread that reads at an offset. */
ssize_t pread64(int fd, void *buffer, size_t length, off64_t offset)
{
    if (!is_io_thread && gettid() != getpid()) {
        is_io_thread = true;
        prctl(PR_SET_TIMERSLACK, 1);
    }
    if (is_io_thread)
        transferred += length;
    return syscall(SYS_pread64, fd, buffer, length, offset);
}

ssize_t pwrite64(int fd, const void *buffer, size_t length, off64_t offset)
{
    if (is_io_thread)
        transferred += length;
    return syscall(SYS_pwrite64, fd, buffer, length, offset);
}

ssize_t write(int fd, const void *buffer, size_t length)
{
    const struct request *const *requests = buffer;
    long long operations = 0;

    for (size_t i = 0; is_io_thread && i < length / sizeof(*requests); i++) {
        struct timespec left = {0, FLUSH_NS};

        operations += requests[i]->segments != 0;
        while (requests[i]->segments == 0 && nanosleep(&left, &left) != 0)
            continue;
    }
    if (is_io_thread && OPERATION_NS)
        limit_rate(operations);
    return syscall(SYS_write, fd, buffer, length);
}
